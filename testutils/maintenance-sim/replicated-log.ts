// Consensus as the maintenance loops see it: one order of records, a leader that changes, peers
// that answer late or not at all, and compaction that forces a node to catch up. Raft itself is
// simulated in testutils/sim.
import { QedError } from '../../src/core/base/errors.ts';
import { createNotifier } from '../../src/core/base/notifier.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import {
  type ClusterEngine,
  type MemberStatus,
  type NodeHooks,
} from '../../src/server/consensus/cluster-engine.ts';
import { type CommittedRecord } from '../../src/server/consensus/engine.ts';
import { type Peer } from '../../src/server/consensus/peers/peer.ts';
import { type Random } from '../fixtures/random.ts';

interface Replica {
  /**
   * The replica's WAL has the records after `compacted`, up to `received`. Both survive a crash.
   */
  received: number;
  compacted: number;
  /** Undefined while the node is down. */
  hooks: NodeHooks | undefined;
}

const LATENCY_MS_MAX = 20;

export const nodeIdOf = (id: number): string => `node${id}`;

export class ReplicatedLog {
  readonly #random: Random;
  readonly #replicas: Replica[];
  readonly #records: CommittedRecord[] = [];
  readonly #changed = createNotifier();
  readonly #listeners = new Set<() => void>();
  #leader: number | undefined = 0;
  #term = 1;

  constructor(nodes: number, random: Random) {
    this.#random = random;
    this.#replicas = Array.from({ length: nodes }, () => ({ received: 0, compacted: 0, hooks: undefined }));
  }

  get leader(): number | undefined {
    return this.#leader;
  }

  /** Chooses among the running nodes that have every record, as an election does. */
  elect(): void {
    const eligible = this.#replicas.flatMap(({ hooks, received }, id) =>
      hooks && received === this.#records.length ? [id] : [],
    );
    this.#changeLeader(eligible.length > 0 ? this.#random.pick(eligible) : undefined);
  }

  /** Leaves the log without a leader until the next election. */
  depose(): void {
    this.#changeLeader(undefined);
  }

  #changeLeader(leader: number | undefined): void {
    this.#leader = leader;
    this.#term += 1;
    this.#changed.notify();
    for (const listener of this.#listeners) setImmediate(listener);
  }

  /** Closes the node's engine, and cuts it off from its peers. */
  disconnect(id: number): void {
    this.#replicas[id]!.hooks = undefined;
    this.#changed.notify();
    if (this.#leader === id) this.elect();
  }

  open(id: number, hooks: NodeHooks): ClusterEngine {
    const own = this.#replicas[id]!;
    own.hooks = hooks;
    if (this.#leader === undefined) this.elect();
    const isOpen = (): boolean => own.hooks === hooks;
    const leader = (): number | undefined => (isOpen() ? this.#leader : undefined);
    const members = () => this.#replicas.map((_, other) => memberOf(other, other === leader()));
    const peers = this.#replicas.flatMap((_, other) => (other === id ? [] : [this.#peer(other, isOpen)]));
    const unsupported = () => Promise.reject(new Error('the simulation has a fixed membership'));
    return {
      ownId: id,
      status: () => ({
        routeId: leader() === undefined ? undefined : String(this.#term),
        isLeader: leader() === id,
        role: leader() === id ? 'leader' : 'follower',
        term: this.#term,
        committed: own.received,
        behind: 0,
        failure: undefined,
        alarm: undefined,
      }),
      onChange: (listener) => {
        this.#listeners.add(listener);
        return () => this.#listeners.delete(listener);
      },
      submit: (payload) => {
        if (leader() === undefined) return false;
        const term = this.#term;
        void this.#delay().then(() => {
          if (term === this.#term) this.#commit(payload);
        });
        return true;
      },
      committed: async (from) => {
        own.received = Math.max(own.received, from);
        while (isOpen()) {
          const source = this.#leader === undefined ? undefined : this.#replicas[this.#leader];
          if (source && source.compacted <= own.received) own.received = this.#records.length;
          const upTo = own.received;
          if (from < upTo)
            return this.#delay().then(() => ({ records: this.#records.slice(from, upTo), upTo }));
          if (source && source.compacted > from) return { missing: source.compacted };
          await this.#changed.next();
        }
        throw new QedError('store-closed', 'the engine was closed');
      },
      readIndex: async () => {
        await this.#delay();
        if (leader() === undefined) throw new QedError('no-leader', 'there is no leader');
        return this.#records.length;
      },
      compact(upTo) {
        if (isOpen()) own.compacted = Math.max(own.compacted, upTo);
        return Promise.resolve();
      },
      rollSegment: () => Promise.resolve(own.received),
      resign: () => Promise.resolve(),
      peers: () => peers,
      guests: () => [],
      close: () => {
        if (isOpen()) this.disconnect(id);
        return Promise.resolve();
      },
      leader: () => members().find(({ isLeader }) => isLeader),
      members,
      voters: members,
      quorumPeers: () => Math.floor(this.#replicas.length / 2),
      isStandalone: () => peers.length === 0,
      nextMemberId: unsupported,
      join: unsupported,
      checkRemoval: unsupported,
      remove: unsupported,
      transferLeadership: unsupported,
      setFault: () => undefined,
    };
  }

  #commit(payload: Uint8Array): void {
    for (const replica of this.#replicas)
      if (replica.hooks && replica.received === this.#records.length) replica.received += 1;
    this.#records.push({ index: this.#records.length + 1, payload });
    this.#changed.notify();
  }

  #peer(id: number, isOpen: () => boolean): Peer {
    const nodeId = nodeIdOf(id);
    const fetch: Peer['fetch'] = async (path) => {
      await this.#delay();
      const { hooks } = this.#replicas[id]!;
      if (!hooks || !isOpen()) throw new QedError('unreachable', `${nodeId} is unreachable`);
      const response = await hooks.serve(path);
      await this.#delay();
      if (!response) throw new QedError('not-found', `${nodeId} does not serve ${path}`);
      return response;
    };
    return { nodeId, fetch };
  }

  #delay(): Promise<void> {
    return sleep(this.#random.below(LATENCY_MS_MAX));
  }
}

function memberOf(id: number, isLeader: boolean): MemberStatus {
  const address = `127.0.0.1:${id + 1}`;
  const addresses = { raftAddr: address, httpAddr: address, mgmtAddr: address };
  const progress = { roundTripMs: undefined, matchIndex: undefined };
  return {
    id,
    nodeId: nodeIdOf(id),
    nodeKey: new Uint8Array(32),
    isVoter: true,
    isLeader,
    ...addresses,
    ...progress,
  };
}
