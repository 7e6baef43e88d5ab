// A node's archive. Before the node signs, the archive is checked for a checkpoint ahead of the
// local log. After that the leader publishes to it.
import { openManifest, type Contents } from '../../archive/manifest.ts';
import { MANIFEST } from '../../archive/object-names.ts';
import { ArchiveWriter } from '../../archive/publish/archive-writer.ts';
import { createSchedule } from '../../archive/publish/schedule.ts';
import { type Locks, type ObjectStore } from '../../archive/store/object-store.ts';
import { waitAtMost } from '../../base/clock.ts';
import { type BackgroundTask, type Node, type NodeContext } from '../node.ts';
import { acceptedParts } from '../maintenance/repair/archive-repair.ts';
import { startPublishLoop, type PublishLoop } from '../maintenance/publish-loop.ts';
import { publishedLog } from './published-log.ts';
import { archivedCheckpoint, checkLocation, STARTUP_CHECK_MS } from './startup-checks.ts';
import { hasMissing, erasedSegments, findLocked } from '../maintenance/unreferenced-objects.ts';
import { type VersionRange } from '../../storage/sealed/object.ts';
import { gauge } from '../../base/metrics.ts';
import { hasCode, unless } from '../../base/errors.ts';
import { type Warning } from '../health.ts';
import { type Mirror } from '../publish/publishing.ts';
import { type AcceptedLoss } from '../maintenance/repair/losses.ts';

export interface ArchiveConfig {
  readonly store: ObjectStore;
  /** The interval between publications while events arrive. */
  readonly everyMs: number;
}

export interface NodeArchiveOptions extends ArchiveConfig {
  readonly node: Node;
  readonly context: NodeContext;
}

/** Only the leader writes the archive. Any node can report its progress. */
export interface NodeArchive {
  readonly store: ObjectStore;
  readonly writer: ArchiveWriter;
  /**
   * Rejects if the location belongs to something else. A refusal is only logged: credentials expire
   * on all nodes at once, and a rolling restart would then stop the log.
   */
  readonly checkLocation: () => Promise<void>;
  /** The archive as a source of checkpoints, which the node compares before it signs. */
  readonly mirror: Mirror;
  /** Starts the loop that extends the archive. `published` returns the last cosigned checkpoint. */
  readonly startPublishing: (published: () => string | undefined) => BackgroundTask;
  /** A lower bound on the number of archived entries. Never waits for the archive. */
  readonly size: () => number;
  /** Likewise, the version below which all erasures are applied to the archive. */
  readonly purged: () => number;
  /** What Object Lock retains in the segments that the erasures within the range name. */
  readonly locks: (erasures: VersionRange) => Promise<Locks | undefined>;
  /** A failure, or missing payloads. Undefined on followers, which do not write the archive. */
  readonly warning: () => Warning | undefined;
  /** What the archive lacks with the operator's consent. Empty on followers. */
  readonly acceptedLoss: () => AcceptedLoss;
}

type Progress = Pick<Contents, 'size' | 'purged'>;

const NO_PROGRESS: Progress = { size: 0, purged: 0 };

export function createNodeArchive(options: NodeArchiveOptions): NodeArchive {
  const { store, everyMs, node, context } = options;
  const key = node.identity.signer.verifier;
  let newest = (): string | undefined => undefined;
  // The first checkpoint may be waiting for witnesses, which is not a failure of the archive.
  const log = publishedLog(node, context.state, store, () => unless('busy', newest));
  const writer = new ArchiveWriter(store, log);
  const polled = pollManifest(options);
  const progress = (): Progress => writer.contents ?? polled();
  let loop: PublishLoop | undefined;
  // The stale size of a former leader would hide a rollback.
  gauge(
    context.metrics.registry,
    'qed_archived_events',
    'Events in the archive as last seen by the leader. 0 on followers.',
    () => (node.cluster.status().isLeader ? progress().size : 0),
  );

  return {
    store,
    writer,
    checkLocation: () =>
      waitAtMost(STARTUP_CHECK_MS, checkLocation(store, key, !node.isReadOnly)).catch((error: unknown) => {
        if (!hasCode(error, 'store-failed')) throw error;
        context.logger.error({ err: error }, `cannot use the archive ${store.name}; starting anyway`);
      }),
    mirror: { name: `the archive ${store.name}`, checkpoint: () => archivedCheckpoint(store, key) },
    startPublishing(published) {
      newest = published;
      const { monotonic = () => performance.now() } = context;
      const round = createSchedule({ writer, log, everyMs, monotonic });
      loop = startPublishLoop({ ...options, writer }, round);
      return {
        close() {
          // The last acknowledged events may not be cosigned yet.
          newest = () =>
            node.reader.version === undefined ? undefined : node.reader.latest().signedSnapshot.checkpoint;
          return loop?.close();
        },
      };
    },
    size: () => progress().size,
    purged: () => progress().purged,
    locks: async (erasures) => findLocked(store, key, await erasedSegments(context.state, erasures)),
    warning: () => loop?.failure() ?? missingWarning(writer.contents, options),
    acceptedLoss: () => ({
      entries: writer.contents?.lost ?? [],
      payloads: acceptedParts(writer.contents),
    }),
  };
}

function missingWarning(contents: Contents | undefined, { store }: NodeArchiveOptions) {
  const parts = contents?.segments.filter((part) => hasMissing(part) && !part.isLossAccepted) ?? [];
  if (parts.length === 0) return undefined;
  const message = `${store.name} lacks payloads between versions ${parts[0]!.first} and ${parts.at(-1)!.end - 1}`;
  const hint = 'Run qed archive repair, with --from if you have a backup.';
  return { code: 'archive-incomplete', message, hint };
}

/** A node that is not the writer reads the manifest, but only while something asks for it. */
function pollManifest({ store, everyMs, node, context: { logger } }: NodeArchiveOptions): () => Progress {
  let progress = NO_PROGRESS;
  let nextPollAt = 0;

  async function poll(): Promise<void> {
    nextPollAt = Infinity;
    try {
      const stored = await store.get(MANIFEST);
      progress = stored ? openManifest(stored.bytes, [node.identity.signer.verifier]) : NO_PROGRESS;
    } catch (error) {
      progress = NO_PROGRESS;
      logger.debug({ err: error }, `cannot read the manifest of ${store.name}`);
    }
    nextPollAt = performance.now() + everyMs;
  }

  return () => {
    if (performance.now() >= nextPollAt) void poll();
    return progress;
  };
}
