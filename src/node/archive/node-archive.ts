// A node's archive. Before the node signs, the archive is checked for a checkpoint ahead of the
// local log. After that the leader keeps it in sync.
import { setTimeout as wait } from 'node:timers/promises';
import { type FastifyBaseLogger } from 'fastify';
import { Counter, Gauge, type Registry } from 'prom-client';
import { openCheckpoint } from '../../crypto/checkpoint.ts';
import { nativeVerify } from '../../crypto/ed25519-node.ts';
import { nativeHash as hash } from '../../crypto/hash-node.ts';
import { type LoggedRotation } from '../../crypto/log-key.ts';
import { QedError } from '../../base/errors.ts';
import { type Node } from '../node.ts';
import { confirmCurrent } from '../safety/confirm-current.ts';
import { createArchiver, type Archiver } from '../../archive/archiver.ts';
import { readClosure } from '../../archive/successor-file.ts';
import { type WritableFiles } from '../../storage/archive-files.ts';
import { startSyncLoop, type SyncLoop } from '../../archive/sync-loop.ts';
import { openTileSource } from './tile-source.ts';
import { readRotations } from '../../archive/rotations.ts';
import { readLargest } from '../../archive/largest-checkpoint.ts';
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
  /** Queried before the node signs. */
  readonly mirror: {
    readonly name: string;
    readonly checkpoint: () => Promise<string | undefined>;
    readonly rotations: () => Promise<readonly LoggedRotation[]>;
  };
  /** Starts syncing. `published` returns the last published checkpoint. */
  readonly start: (published: () => string | undefined) => void;
  /** A lower bound on the number of archived entries. Never waits for the archive. */
  readonly size: () => number;
  readonly close: () => Promise<void>;
}

const LINEARIZE_MS = 10_000;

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
  const stop = new AbortController();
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

  /** Readers of a replaced log stop at its archived end, so they would never see a later event. */
  async function checkReplaced(): Promise<void> {
    const end = await readClosure(files, log).catch((error: unknown) => {
      // Write access to the archive must not suffice to stop the log. The archiver reports the
      // file.
      if (!(error instanceof QedError) || error.code !== 'archive-damaged') throw error;
    });
    if (end?.closedAt !== null) return;
    node.knownEnd = { note: end.note };
    node.health.reportWriteFailure(
      new QedError('read-only', `cannot append: a successor has replaced this log at size ${end.size}`, {
        hint: 'Stop this node, and keep its data: it may hold events that the archive lacks. See docs/guides/recovery.md.',
      }),
    );
  }

  /** On followers too: a cluster that was presumed lost may only have been partitioned. */
  async function pollReplaced(): Promise<void> {
    while (await wait(everyMs, true, { signal: stop.signal }).catch(() => false)) {
      if (!node.health.status().isStateUsable) continue;
      await checkReplaced().catch((error: unknown) =>
        logger.debug({ err: error }, `cannot read the successor of the archive ${files.name}`),
      );
    }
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
      checkClock: node.checkClock,
      async committedSize() {
        await confirmCurrent(node, AbortSignal.timeout(LINEARIZE_MS));
        return (node.reader.version ?? -1) + 1;
      },
    });
  }

  return {
    mirror: {
      name: `the archive ${files.name}`,
      checkpoint: async () => (await readLargest(files, log)).note || undefined,
      rotations: () => readRotations(files),
    },
    start(published) {
      // At shutdown, the last acknowledged events may not be published yet.
      const newestNow = (): string | undefined =>
        stop.signal.aborted && node.reader.version !== undefined
          ? node.reader.latest().signedSnapshot.checkpoint
          : published();
      void pollReplaced();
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
    async close() {
      stop.abort();
      await syncLoop?.close();
      await files.close();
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
