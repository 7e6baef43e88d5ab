// The leader deletes records that a majority of nodes has stored durably. It publishes the
// compacted revision first, so that lagging nodes catch up from peers instead of reporting data
// loss.
import { type EtcdClient } from './client.ts';
import { isAbsent, isCreatedAt, put, range, remove, under, type EpochKeys, one } from './key-layout.ts';
import { isCurrent, type ClusterView } from './cluster-view.ts';

const LIST_KEYS = 10_000;
/** etcd allows 128 operations per transaction. Deleting a record and its chunks takes two. */
const DELETED_AT_ONCE = 60;

/** The highest revision stored durably by a majority. */
export function quorumDurableRevision({
  members,
  durable,
}: Pick<ClusterView, 'members' | 'durable'>): number {
  const held = members.map(({ nodeId }) => durable.get(nodeId) ?? 0).sort((a, b) => b - a);
  return held[Math.floor(members.length / 2)] ?? 0;
}

/**
 * Deletes the records that a majority has stored, and any that an interrupted compaction has left.
 * Returns false if it stopped early, because of a concurrent change or `isCancelled`.
 */
export async function compact(
  client: EtcdClient,
  keys: EpochKeys,
  view: ClusterView,
  isCancelled: () => boolean,
): Promise<boolean> {
  const upTo = Math.max(view.compacted, quorumDurableRevision(view));
  // A former leader must not count removed copies, or lower the revision: readers would skip the
  // deleted records above it.
  const publish = { compare: isCurrent(keys, view), success: [put(keys.forgotten, String(upTo))] };
  if (upTo > view.compacted && !(await client.txn(publish)).succeeded) return false;
  const old = (prefix: string) =>
    range({ ...under(prefix), max_create_revision: String(upTo), keys_only: true, limit: String(LIST_KEYS) });
  for (let isMore = true; isMore && !isCancelled();) {
    const { responses } = await client.txn({ success: [old(keys.records)] });
    const { kvs = [], more = false } = responses[0] ?? {};
    isMore = more;
    for (let at = 0; at < kvs.length && !isCancelled(); at += DELETED_AT_ONCE) {
      const batch = kvs.slice(at, at + DELETED_AT_ONCE);
      // A resubmitted record has the same key, at a revision that is not compacted.
      const compare = batch.map((kv) => isCreatedAt(kv.key, kv.create_revision));
      const success = batch.flatMap(({ key }) => [
        remove(one(key)),
        remove(under(`${keys.parts}${key.slice(keys.records.length)}/`)),
      ]);
      if (!(await client.txn({ compare, success })).succeeded) return false;
    }
  }
  // Delete orphaned chunks. If their record is still in flight, its write fails and is retried.
  const { responses } = await client.txn({ success: [old(keys.parts)] });
  for (const { key } of responses[0]?.kvs ?? []) {
    if (isCancelled()) return false;
    const record = keys.records + key.slice(keys.parts.length, key.lastIndexOf('/'));
    const success = [remove(one(key))];
    await client.txn({ compare: [isAbsent(record)], success });
  }
  return !isCancelled();
}

/** The leader calls the result with each view. It runs one compaction at a time, if due. */
export function createCompactor(
  run: (view: ClusterView) => Promise<boolean>,
): (view: ClusterView) => Promise<void> {
  let isCompacting = false;
  /** This node has deleted all records up to this revision from etcd. */
  let deletedUpTo = 0;
  return async (view) => {
    const upTo = Math.max(view.compacted, quorumDurableRevision(view));
    if (isCompacting || upTo <= deletedUpTo) return;
    isCompacting = true;
    if (await run(view).finally(() => (isCompacting = false))) deletedUpTo = upTo;
  };
}
