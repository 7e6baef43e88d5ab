// A node's archive. Before the node signs, the archive is checked for a checkpoint ahead of the
// local log. After that the leader publishes to it.
import { Gauge } from 'prom-client';
import { openManifest, type Contents } from '../../archive/manifest.ts';
import { MANIFEST } from '../../archive/object-names.ts';
import { Publisher } from '../../archive/publish/publisher.ts';
import { createSchedule } from '../../archive/publish/schedule.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { waitAtMost } from '../../base/clock.ts';
import { QedError } from '../../base/errors.ts';
import { type Warning } from '../health.ts';
import { type BackgroundTask, type Node, type NodeContext } from '../node.ts';
import { hasGaps } from '../repair/archive-repair.ts';
import { startSnapshots } from '../snapshot/publish.ts';
import { startPublishLoop, type PublishLoop } from './publish-loop.ts';
import { publishedLog } from './published-log.ts';
import { archivedCheckpoint, checkLocation } from './startup-checks.ts';
import { startTiering } from './tiering.ts';

export interface ArchiveConfig {
  readonly store: ObjectStore;
  /** The interval between publications while events arrive. */
  readonly everyMs: number;
}

export interface NodeArchiveOptions extends ArchiveConfig {
  readonly node: Node;
  readonly context: NodeContext;
}

export interface NodeArchive {
  readonly store: ObjectStore;
  readonly publisher: Publisher;
  /** Rejects if this log cannot use the location. An outage does not prevent a start. */
  readonly checkLocation: () => Promise<void>;
  /** Queried before the node signs. */
  readonly mirror: {
    readonly name: string;
    readonly checkpoint: () => Promise<string | undefined>;
  };
  /** Starts publishing. `published` returns the last cosigned checkpoint. */
  readonly start: (published: () => string | undefined) => void;
  /** A lower bound on the number of archived entries. Never waits for the archive. */
  readonly size: () => number;
  /** Likewise, the version below which all erasures are applied to the archive. */
  readonly purged: () => number;
  /** A failure or a gap. Undefined on followers, which do not write the archive. */
  readonly warning: () => Warning | undefined;
  readonly close: () => Promise<void>;
}

type Progress = Pick<Contents, 'size' | 'purged'>;

const NO_PROGRESS: Progress = { size: 0, purged: 0 };
const STARTUP_CHECK_MS = 5_000;

export function createNodeArchive(options: NodeArchiveOptions): NodeArchive {
  const { store, everyMs, node, context } = options;
  const key = node.identity.signer.verifier;
  let newest = (): string | undefined => undefined;
  const log = publishedLog(node, context, store, () => unlessBusy(newest));
  const publisher = new Publisher(store, log);
  const polled = pollManifest(options);
  const progress = (): Progress => publisher.contents ?? polled();
  const tasks: BackgroundTask[] = [];
  let loop: PublishLoop | undefined;
  const archived: Gauge = new Gauge({
    name: 'qed_archived_events',
    help: 'Events in the archive as last seen by the leader. 0 on followers.',
    registers: [context.metrics.registry],
    // The stale size of a former leader would hide a rollback.
    collect: () => archived.set(node.cluster.status().isLeader ? progress().size : 0),
  });

  return {
    store,
    publisher,
    checkLocation: () => waitAtMost(STARTUP_CHECK_MS, checkLocation(store, key, !node.isReadOnly)),
    mirror: { name: `the archive ${store.name}`, checkpoint: () => archivedCheckpoint(store, key) },
    start(published) {
      if (node.isReadOnly) return;
      newest = published;
      const { monotonic = () => performance.now() } = context;
      const round = createSchedule({ publisher, log, everyMs, monotonic });
      tasks.push(startSnapshots(publisher, context, everyMs));
      loop = startPublishLoop({ ...options, publisher }, round);
      tasks.push(startTiering({ ...options, publisher }));
    },
    size: () => progress().size,
    purged: () => progress().purged,
    warning: () => loop?.failure() ?? gapWarning(publisher.contents, options),
    async close() {
      // The last acknowledged events may not be cosigned yet.
      newest = () =>
        node.reader.version === undefined ? undefined : node.reader.latest().signedSnapshot.checkpoint;
      await Promise.all([...tasks, loop].map(async (task) => task?.close()));
    },
  };
}

function gapWarning(contents: Contents | undefined, { store, context }: NodeArchiveOptions) {
  const parts = contents?.segments.filter((part) => hasGaps(context.state, part)) ?? [];
  if (parts.length === 0) return undefined;
  const message = `${store.name} lacks events between versions ${parts[0]!.first} and ${parts.at(-1)!.end - 1}`;
  return { code: 'archive-incomplete', message, hint: 'Run qed archive repair --from BACKUP.' };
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

/** The first checkpoint may be waiting for witnesses, which is not a failure of the archive. */
function unlessBusy(checkpoint: () => string | undefined): string | undefined {
  try {
    return checkpoint();
  } catch (error) {
    if (error instanceof QedError && error.code === 'busy') return undefined;
    throw error;
  }
}
