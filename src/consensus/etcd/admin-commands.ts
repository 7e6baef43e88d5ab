// Admin commands for the etcd engine: transfer leadership and remove a node. Any node can execute
// them, because they only modify etcd keys.
import { type Clock } from '../../base/clock.ts';
import { QedError } from '../../base/errors.ts';
import { type MemberRecord } from '../peers/members.ts';
import { type ClusterEngine } from '../cluster-engine.ts';
import { txnResponse, type EtcdClient } from './client.ts';
import { isPresent, one, remove, type EpochKeys } from './key-layout.ts';
import { type LeaderLease } from './leader-lease.ts';

export interface AdminCommandsOptions {
  readonly client: EtcdClient;
  readonly keys: EpochKeys;
  readonly clock: Clock;
  readonly leaderLease: Pick<LeaderLease, 'handOver'>;
  readonly ownId: number;
  readonly members: () => readonly MemberRecord[];
  readonly isConnected: (id: number) => boolean;
  /** Whether the member is known to have the records that were deleted from etcd. */
  readonly hasCompacted: (member: MemberRecord) => Promise<boolean>;
  /** The node id of the leader. */
  readonly leader: () => string | undefined;
  readonly failure: () => QedError | undefined;
  /** Refreshes the cluster view. */
  readonly poll: () => Promise<void>;
}

export type AdminCommands = Pick<ClusterEngine, 'remove' | 'transferLeadership'>;

const TIMEOUT_MS = 10_000;
const RETRY_MS = 100;

export function createAdminCommands(options: AdminCommandsOptions): AdminCommands {
  const { client, keys, clock, leaderLease, members, leader, failure, poll } = options;

  async function untilLeads(nodeId: string, signal?: AbortSignal): Promise<void> {
    const end = clock.now() + TIMEOUT_MS;
    while (leader() !== nodeId) {
      const reason = failure();
      if (reason) throw reason;
      if (signal?.aborted || clock.now() > end)
        throw new QedError('busy', `leadership transfer to ${nodeId} timed out`, { hint: 'Try again.' });
      await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve));
      await poll();
    }
  }

  /** Another node, if possible one that is connected. */
  function bestTransferee(): string | undefined {
    const others = members().filter(({ id }) => id !== options.ownId);
    return (others.find(({ id }) => options.isConnected(id)) ?? others[0])?.nodeId;
  }

  return {
    async transferLeadership(nodeId = bestTransferee(), signal) {
      if (nodeId === undefined || nodeId === leader()) return;
      if (!members().some((member) => member.nodeId === nodeId))
        throw new QedError('not-found', `there is no member ${nodeId}`);
      await leaderLease.handOver(nodeId);
      await untilLeads(nodeId, signal);
    },
    async remove(nodeId, signal) {
      if (!members().some((member) => member.nodeId === nodeId)) return;
      if (members().length === 1)
        throw new QedError('bad-request', `${nodeId} is the last node and cannot be removed`, {
          hint: 'Start another node first.',
        });
      // Compacted records exist only on nodes, and the data of a removed node gets deleted.
      await poll();
      const others = members().filter((member) => member.nodeId !== nodeId);
      const holder = others[(await Promise.all(others.map(options.hasCompacted))).indexOf(true)];
      if (!holder)
        throw new QedError('bad-request', `cannot remove ${nodeId}: no other reachable node has caught up`, {
          hint: 'Start the other nodes and let them catch up. If their data is lost, see docs/guides/recovery.md.',
        });
      const compare = [isPresent(keys.members + holder.nodeId)];
      const success = [keys.members, keys.durable].map((prefix) => remove(one(prefix + nodeId)));
      const { succeeded } = await client.call('kv/txn', { compare, success }, txnResponse, signal);
      await poll();
      if (!succeeded)
        throw new QedError('busy', `cannot remove ${nodeId}: the members changed`, { hint: 'Try again.' });
    },
  };
}
