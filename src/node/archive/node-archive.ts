// A node's archive. Before the node signs, the archive is checked for a checkpoint ahead of the
// local log. After that the leader keeps it in sync.
import { type FastifyBaseLogger } from 'fastify';
import { Counter, Gauge, type Registry } from 'prom-client';
import { openCheckpoint } from '../../crypto/checkpoint.ts';
import { nativeVerify } from '../../crypto/ed25519-node.ts';
import { nativeHash as hash } from '../../crypto/hash-node.ts';
import { waitAtMost } from '../../base/clock.ts';
import { QedError } from '../../base/errors.ts';
import { type Node } from '../node.ts';
import { createArchiver, type Archiver } from '../../archive/archiver.ts';
import { type WritableFiles } from '../../storage/archive-files.ts';
import { startSyncLoop, type SyncLoop } from '../../archive/sync-loop.ts';
import { openTileSource } from './tile-source.ts';
import { readLargest } from '../../archive/largest-checkpoint.ts';
import { rejectForeignArchive } from '../../archive/owner-file.ts';
import { CHECKPOINT, readNote } from '../../archive/signed-notes.ts';

export interface ArchiveConfig {
  readonly files: WritableFiles;
  /** Interval between archive syncs. */
  readonly everyMs: number;
}

export interface NodeArchiveOptions extends ArchiveConfig {
  readonly node: Node;
  readonly logger: FastifyBaseLogger;
  readonly registry: Registry;
  readonly now: () => number;
}

export interface NodeArchive {
  /** Rejects if the archive belongs to another log. An outage does not prevent a start. */
  readonly checkOwner: () => Promise<void>;
  /** Queried before the node signs. */
  readonly mirror: {
    readonly name: string;
    readonly checkpoint: () => Promise<string | undefined>;
  };
  /** Starts syncing. `published` returns the last published checkpoint. */
  readonly start: (published: () => string | undefined) => void;
  /** A lower bound on the number of archived entries. Never waits for the archive. */
  readonly size: () => number;
  /** Why the last sync failed. Undefined on followers, which do not write the archive. */
  readonly failure: () => string | undefined;
  readonly close: () => Promise<void>;
}

const OWNER_CHECK_MS = 5_000;

export function createNodeArchive(options: NodeArchiveOptions): NodeArchive {
  const { files, everyMs, node, logger, registry } = options;
  const log = node.identity.signer.verifier;
  const failures = new Counter({
    name: 'qed_archive_failures_total',
    help: 'Failed archive syncs. They are retried.',
    registers: [registry],
  });
  const archived: Gauge = new Gauge({
    name: 'qed_archived_events',
    help: 'Events in the archive as last seen by the leader. 0 on followers.',
    registers: [registry],
    // The stale size of a former leader would hide a rollback.
    collect: () => archived.set(node.cluster.status().isLeader ? (archiver?.size ?? 0) : 0),
  });
  let lastError = '';
  let archiver: Archiver | undefined;
  let syncLoop: SyncLoop | undefined;
  let isStopping = false;
  let polledSize = 0;
  let nextPollAt = 0;

  /** Followers do not write the archive, so they have to read its size. */
  async function pollSize(): Promise<void> {
    nextPollAt = Infinity;
    try {
      const note = await readNote(files, CHECKPOINT);
      if (note !== undefined) polledSize = openCheckpoint(note, log, nativeVerify).size;
    } catch (error) {
      logger.debug({ err: error }, `cannot read the checkpoint of the archive ${files.name}`);
    }
    nextPollAt = performance.now() + everyMs;
  }

  function makeArchiver(published: () => string | undefined): Archiver {
    return createArchiver({
      source: openTileSource(node, published),
      files,
      log,
      hash,
      now: options.now,
      isContinuous: true,
      isLeader: true,
      checkpointAt: async (version) => (await node.reader.covering(version)).signedSnapshot.checkpoint,
      appliedSize: () => (node.reader.version ?? -1) + 1,
    });
  }

  return {
    checkOwner: () => waitAtMost(OWNER_CHECK_MS, rejectForeignArchive(files, log)),
    mirror: {
      name: `the archive ${files.name}`,
      checkpoint: async () => (await readLargest(files, log)).note || undefined,
    },
    start(published) {
      // At shutdown, the last acknowledged events may not be published yet.
      const newestNow = (): string | undefined =>
        isStopping && node.reader.version !== undefined
          ? node.reader.latest().signedSnapshot.checkpoint
          : published();
      archiver = makeArchiver(newestNow);
      syncLoop = startSyncLoop({
        archiver,
        everyMs,
        isWanted: () =>
          node.cluster.status().isLeader && node.health.status().isStateUsable && !isUnpublished(newestNow),
        onArchived() {
          if (lastError !== '') logger.info(`archiving to ${files.name} recovered`);
          lastError = '';
        },
        onFailure(error) {
          failures.inc();
          polledSize = 0;
          if (lastError === String(error)) return;
          lastError = String(error);
          logger.error({ err: error }, `cannot archive to ${files.name}; retrying`);
        },
      });
    },
    size() {
      if (!node.cluster.status().isLeader && performance.now() >= nextPollAt) void pollSize();
      return Math.max(archiver?.size ?? 0, polledSize);
    },
    failure: () =>
      lastError !== '' && node.cluster.status().isLeader
        ? `cannot archive to ${files.name}: ${lastError}`
        : undefined,
    async close() {
      isStopping = true;
      await syncLoop?.close();
    },
  };
}

/** The first publication may be waiting for witnesses, which is not a failure of the archive. */
function isUnpublished(published: () => string | undefined): boolean {
  try {
    published();
    return false;
  } catch (error) {
    return error instanceof QedError && error.code === 'busy';
  }
}
