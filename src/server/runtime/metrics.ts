// The metrics of a node and its cluster that are computed at scrape time.
import { gauge, gauges } from '../../core/base/metrics.ts';
import { memoryBudget } from '../../core/base/memory/budget.ts';
import { type NodeContext } from './node.ts';

/** The sizes of the folders other than the segments'. */
export type StorageBytes = () => Promise<Readonly<Record<string, number>>>;

export function registerNodeMetrics(context: NodeContext, storageBytes: StorageBytes): void {
  const { engine, state, health } = context;
  const { registry } = context.metrics;
  const { proposer, applier } = context.pipeline();
  const { balloon } = state;

  gauge(registry, 'qed_leader', '1 if this node is the leader, else 0.', () =>
    engine.status().isLeader ? 1 : 0,
  );
  gauge(registry, 'qed_has_leader', '1 if this node has a leader, else 0.', () => (engine.leader() ? 1 : 0));
  gauge(registry, 'qed_term', 'The current election term.', () => engine.status().term);
  gauge(
    registry,
    'qed_committed_index',
    'The commit index of the replicated log on this node.',
    () => engine.status().committed,
  );
  gauge(registry, 'qed_applied_index', 'Last applied index of the replicated log.', () => applier.position);
  gauge(registry, 'qed_diverged', '1 if the state of this node has diverged from the cluster, else 0.', () =>
    state.divergence ? 1 : 0,
  );
  gauges(registry, 'qed_members', 'Cluster members by kind: voter or learner.', 'kind', () => [
    ['voter', engine.members().filter(({ isVoter }) => isVoter).length],
    ['learner', engine.members().filter(({ isVoter }) => !isVoter).length],
  ]);
  gauges(registry, 'qed_peer_round_trip_seconds', 'Round-trip time to each connected peer.', 'node', () =>
    engine
      .members()
      .flatMap(({ nodeId, roundTripMs: ms }) => (ms === undefined ? [] : [[nodeId, ms / 1000] as const])),
  );

  gauge(registry, 'qed_log_events', 'Events in the log: the size of the history tree.', () => balloon.size);
  gauge(
    registry,
    'qed_distinct_events',
    'Distinct events in the log: the size of the hyper tree.',
    () => balloon.hyper.size,
  );
  gauge(
    registry,
    'qed_tree_keys_per_gib',
    'Distinct events and labels per GiB of --memory.',
    state.keysPerGib,
  );
  gauge(registry, 'qed_memory_limit_bytes', 'The value of --memory.', () => memoryBudget().limit);
  gauges(registry, 'qed_memory_budget_bytes', 'How --memory is divided.', 'part', () =>
    Object.entries(memoryBudget().parts),
  );
  gauge(
    registry,
    'qed_tree_memory_bytes',
    'Memory that the hyper tree and the label index have allocated.',
    () => balloon.hyper.allocatedBytes + balloon.index.allocatedBytes,
  );
  gauge(registry, 'qed_waiting_events', 'Events queued for the next record.', () => proposer.waitingEvents);
  gauge(registry, 'qed_waiting_bytes', 'Bytes queued for the next record.', () => proposer.waitingBytes);
  gauge(
    registry,
    'qed_column_bytes',
    'Disk usage of the columns that searches read.',
    () => state.columns.files.bytes,
  );
  gauge(
    registry,
    'qed_column_backlog_files',
    'Column files still to be built, counted as one per sealed segment. Searches are slower meanwhile.',
    () => state.columns.builder.backlog().length,
  );
  gauge(registry, 'qed_ready', '1 if the node can serve appends and reads, else 0.', () =>
    health.status().isReady ? 1 : 0,
  );
  gauges(
    registry,
    'qed_storage_bytes',
    'Disk usage of the database, the segments and the replicated log.',
    'part',
    async () => Object.entries({ ...(await storageBytes()), segments: segmentBytes(state) }),
  );
}

/** Adds up what the node knows of its files, of which a large log has too many to ask the disk. */
function segmentBytes({ sealed, columns }: NodeContext['state']): number {
  try {
    return sealed.localBytes + sealed.unsealedEntryBytes + sealed.unsealedPayloadBytes + columns.files.bytes;
  } catch {
    // A failed database must not fail the whole scrape.
    return NaN;
  }
}
