// Keeps a stale node from appending to an etcd that was restored from a snapshot.
//
// A node that was offline cannot detect the restore: etcd still has every record that this node has
// seen. So after a start, and after a long disconnection, it requests from its peers the last
// revision that they have seen. It appends only when a majority of the voters has responded and
// etcd has reached all of those revisions. A new node has seen no lost record, and is not a voter.
import { QedError } from '../../../core/base/errors.ts';
import { type Peer } from '../peers/peer.ts';
import { dataLossError } from './record-reader.ts';
import { call } from '../peers/peer-call.ts';
import { ENGINE_API } from '../peers/engine-api.ts';

/** Longer than an etcd leader election, which must not require a new confirmation. */
export const DISCONNECTED_MS = 10_000;

export interface RevisionGuardOptions {
  readonly now: () => number;
  readonly peers: () => readonly Pick<Peer, 'nodeId' | 'fetch'>[];
  /** The node ids of the voters, which may include this node. */
  readonly voters: () => readonly string[];
  /** A linearizable read of the revision of the last record in etcd. */
  readonly readRevision: () => Promise<number>;
}

export function createRevisionGuard({ now, peers, voters, readRevision }: RevisionGuardOptions) {
  let observed = 0;
  let confirmedUntil = -Infinity;
  let isConfirming = false;
  const isConfirmed = (): boolean => now() < confirmedUntil;

  async function compareWithPeers(): Promise<void> {
    const counted = voters();
    const responses = await Promise.all(
      peers().map(async (peer) => ({
        nodeId: peer.nodeId,
        revision: await call(peer, ENGINE_API.revision, {}).catch(() => undefined),
      })),
    );
    // Read after the responses, so that an intact etcd cannot be behind any of them.
    const last = await readRevision();
    for (const { nodeId, revision = 0 } of responses)
      if (revision > last)
        throw dataLossError(`it ends at revision ${last}, and ${nodeId} has seen ${revision}`);
    const unreachable = responses.filter(
      ({ nodeId, revision }) => revision === undefined && counted.includes(nodeId),
    );
    if (unreachable.length * 2 < counted.length) return;
    const names = unreachable.map(({ nodeId }) => nodeId).join(', ');
    throw new QedError('no-leader', `cannot confirm that etcd has all records: no response from ${names}`, {
      hint: 'Start a majority of the nodes. If etcd was restored, see docs/guides/recovery.md.',
    });
  }

  return {
    isConfirmed,
    /** Records that etcd had a record at this revision. */
    observe: (revision: number): void => void (observed = Math.max(observed, revision)),
    /** The highest observed revision, which peers ask for. */
    observed: () => observed,
    /**
     * Call this after each successful poll of etcd. Rejects with `etcd-lost` if a peer has seen
     * more than etcd has, and with `no-leader` while too few peers respond.
     */
    confirm: async () => {
      if (isConfirming) return;
      const startedAt = now();
      if (!isConfirmed() && peers().length > 0) {
        isConfirming = true;
        await compareWithPeers().finally(() => (isConfirming = false));
      }
      confirmedUntil = startedAt + DISCONNECTED_MS;
    },
  };
}
