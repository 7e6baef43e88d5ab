// Removes a member, for `member remove` and before a rebuild. Compacted records exist only on
// nodes, and a removed node's data gets deleted, so a majority of the other voters must have them.
import { QedError } from '../../../core/base/errors.ts';
import { type MemberRecord } from '../peers/members.ts';
import { type Peer } from '../peers/peer.ts';
import { type EtcdClient } from './client.ts';
import { isCurrent, votersOf, type ClusterView } from './cluster-view.ts';
import { quorumDurableRevision } from './compaction.ts';
import { one, remove, type EpochKeys } from './key-layout.ts';
import { call } from '../peers/peer-call.ts';
import { ENGINE_API } from '../peers/engine-api.ts';

/** The index that a member has stored durably, or undefined if it does not respond. */
export type PositionOf = (member: MemberRecord) => Promise<number | undefined>;

export const fetchPosition = (peer: Peer): Promise<number | undefined> =>
  call(peer, ENGINE_API.durable, {}).catch(() => undefined);

export async function checkRemoval(view: ClusterView, nodeId: string, positionOf: PositionOf): Promise<void> {
  const members = view.members.filter((member) => member.nodeId !== nodeId);
  if (members.length === 0)
    throw new QedError('bad-request', `${nodeId} is the last node and cannot be removed`, {
      hint: 'Start another node first.',
    });
  // Records up to the base precede a restore or recovery, and were never in this epoch.
  const index = (view.life?.base ?? 0) + Math.max(view.compacted, quorumDurableRevision(view));
  const positions = await Promise.all(votersOf({ ...view, members }).map(positionOf));
  const holders = positions.filter((position) => position !== undefined && position >= index).length;
  if (holders * 2 > positions.length) return;
  throw new QedError(
    'bad-request',
    `cannot remove ${nodeId}: only ${holders} of ${positions.length} remaining nodes are reachable and have caught up`,
    {
      hint: 'Start the other nodes and let them catch up. If their data is lost, see docs/guides/recovery.md.',
    },
  );
}

/** `view` must have passed `checkRemoval`. Only one removal succeeds for each view. */
export async function removeMember(
  client: EtcdClient,
  keys: EpochKeys,
  view: ClusterView,
  nodeId: string,
  signal?: AbortSignal,
): Promise<void> {
  const success = [keys.members, keys.durable].map((prefix) => remove(one(prefix + nodeId)));
  const request = { compare: isCurrent(keys, view), success };
  if ((await client.txn(request, signal)).succeeded) return;
  throw new QedError('busy', `cannot remove ${nodeId}: the cluster changed concurrently`, {
    hint: 'Try again.',
  });
}
