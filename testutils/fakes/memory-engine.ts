// In-memory engines that share one record order. They provide only the guarantees in
// src/server/consensus/engine.ts: records are lost, delayed, duplicated, reordered and compacted,
// leaders change, and commit notifications lag.
import { type CommittedRecord, type Engine } from '../../src/server/consensus/engine.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { type Random } from '../fixtures/random.ts';
import { type VirtualClock } from './virtual-clock.ts';

export interface EngineFaults {
  /** Probabilities that a submitted record is rejected or lost. */
  readonly rejection: number;
  readonly loss: number;
  /** Probability of a duplicate, delayed by up to `lateMs`. */
  readonly copy: number;
  readonly lateMs: number;
  /** Maximum latency of all other operations. */
  readonly delayMs: number;
}

export interface MemoryCluster {
  readonly engines: readonly Engine[];
  readonly order: readonly CommittedRecord[];
  faults: EngineFaults;
  /** Undefined means no leader, so nothing commits. */
  readonly setLeader: (node: number | undefined) => void;
  readonly fail: (node: number, failure: QedError) => void;
  /** Deletes everything up to the index from the engines. Some node must have applied it. */
  readonly drop: (upTo: number) => void;
}

export const NO_FAULTS: EngineFaults = { rejection: 0, loss: 0, copy: 0, lateMs: 0, delayMs: 5 };

export function createMemoryCluster(nodes: number, clock: VirtualClock, random: Random): MemoryCluster {
  const order: CommittedRecord[] = [];
  const members = Array.from({ length: nodes }, (_, node) => createMember(node));
  let leader: number | undefined = 0;
  let term = 1;
  let committed = 0;
  let dropped = 0;

  const later = (run: () => void, ms = cluster.faults.delayMs): void =>
    void clock.after(random.below(ms + 1), run);

  function arrive(payload: Uint8Array): void {
    if (leader === undefined) return;
    // Engines have internal entries between records.
    committed += random.chance(0.1) ? 2 : 1;
    order.push({ index: committed, payload });
    const index = committed;
    for (const member of members) later(() => member.learn(index));
  }

  function createMember(node: number) {
    const listeners = new Set<() => void>();
    let known = 0;
    let delivered = 0;
    let failure: QedError | undefined;
    let wake = (): void => undefined;

    const engine: Engine = {
      status: () => ({
        routeId: leader === undefined || failure ? undefined : `${term}/${leader}`,
        isLeader: leader === node,
        term,
        committed: known,
        behind: known - delivered,
        failure,
      }),
      onChange(listener) {
        listeners.add(listener);
        return () => listeners.delete(listener);
      },
      submit(record) {
        const { rejection, loss, copy, lateMs } = cluster.faults;
        if (leader === undefined || failure || random.chance(rejection)) return false;
        if (!random.chance(loss)) later(() => arrive(record));
        if (random.chance(copy)) later(() => arrive(record), lateMs);
        return true;
      },
      async committed(from) {
        delivered = from;
        while (!failure && known <= from) await new Promise<void>((resolve) => (wake = resolve));
        if (failure) throw failure;
        if (from < dropped) return { missing: dropped };
        const records = order.filter(({ index }) => index > from && index <= known);
        const some = records.slice(0, 1 + random.below(10));
        return { records: some, upTo: some.length < records.length ? some.at(-1)!.index : known };
      },
      readIndex: () =>
        new Promise((resolve, reject) => {
          const index = committed;
          later(() =>
            leader === undefined ? reject(new QedError('no-leader', 'no leader')) : resolve(index),
          );
        }),
      compact: () => Promise.resolve(),
      rollSegment: () => Promise.resolve(known),
      resign: () => Promise.resolve(),
      peers: () => members.filter((other) => other.engine !== engine).map(({ peer }) => peer),
      close() {
        end(new QedError('store-closed', 'the engine was closed'));
        return Promise.resolve();
      },
    };

    function end(error: QedError): void {
      failure ??= error;
      notify();
      wake();
    }

    const notify = (): void => {
      for (const listener of listeners) clock.soon(listener);
    };

    return {
      engine,
      notify,
      end,
      peer: {
        nodeId: `node ${node}`,
        fetch: () => Promise.reject(new QedError('unreachable', 'fetch is not supported')),
      },
      learn(index: number) {
        known = Math.max(known, index);
        wake();
      },
    };
  }

  const cluster: MemoryCluster = {
    engines: members.map(({ engine }) => engine),
    order,
    faults: NO_FAULTS,
    setLeader(node) {
      if (node !== undefined) term += 1;
      leader = node;
      for (const { notify } of members) notify();
    },
    fail: (node, failure) => members[node]!.end(failure),
    drop: (upTo) => void (dropped = upTo),
  };
  return cluster;
}
