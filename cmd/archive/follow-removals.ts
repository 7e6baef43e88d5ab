// Keeps qed archive serve from serving payloads that the archive has removed, by erasure or expiry.
// The server answers from a local copy of the archive, so after a removal it is closed, with its
// copy and caches, and another is started. The archive decides what has expired, and not a local
// clock, because a hold may follow the copy.
import { watchErasures } from '../../src/server/archive/erasure-watch.ts';
import { isArchiveFiles } from '../../src/server/archive/open-archive.ts';
import { Cleanup } from '../../src/core/base/cleanup.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { reserve } from '../../src/server/http-toolkit/listen.ts';
import { createStartingServer } from '../../src/server/http-toolkit/starting-server.ts';
import { type Snapshot } from '../../src/core/protocol/proofs/proof.ts';
import { type CheckHistory } from '../../src/server/replay/stored-head.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { type ListenerTls } from '../cli/tls-flags.ts';
import { startArchiveServer, type ArchiveServer, type ArchiveServerOptions } from './archive-server.ts';

const POLL_MS = 5_000;
/** How long the copy may be served after the archive was last seen without a later removal. */
const LEASE_MS = 25_000;
/** Short, because requests in flight still read the copy. */
const DRAIN_MS = 2_000;

export interface FollowOptions extends Omit<ArchiveServerOptions, 'tls' | 'admit' | 'beforeListen'> {
  readonly tls: ListenerTls;
  /** Called once, when the first server listens. */
  readonly onStarted: (server: ArchiveServer) => void;
  readonly stop: AbortSignal;
  readonly pollMs?: number;
  readonly monotonicNow?: () => number;
}

/** Serves until `stop`. Rejects if the archive cannot be opened, but reopens it through outages. */
export async function serveFollowingRemovals(options: FollowOptions, context: ProcessContext): Promise<void> {
  const {
    files,
    trust,
    tls,
    logger,
    stop,
    pollMs = POLL_MS,
    monotonicNow = () => performance.now(),
  } = options;
  /** Owns the current server and its copy. */
  const { defer, close } = new Cleanup();
  let leaseEnd = -Infinity;
  /** The archive's count of unexpired payloads from just before the current copy was made. */
  let unexpired = 0;

  const countUnexpired = async (size: number) => (isArchiveFiles(files) ? files.countUnexpired(size) : 0);

  /** Runs before the copy is made, so that an expiry during the copying is noticed too. */
  const checkHistory: CheckHistory = async (signed) => {
    await options.checkHistory(signed);
    unexpired = await countUnexpired(signed.target.size);
  };

  function admit(): void {
    if (monotonicNow() < leaseEnd) return;
    throw new QedError(
      'busy',
      'cannot serve the archive: it may have removed payloads since it was last read',
      {
        hint: 'Retry later. The logs of qed archive serve show the cause.',
      },
    );
  }

  async function open(
    where: Pick<ArchiveServerOptions, 'listener' | 'beforeListen'>,
  ): Promise<ArchiveServer> {
    leaseEnd = monotonicNow() + LEASE_MS;
    const settings = {
      ...options,
      ...where,
      admit,
      checkHistory,
      tls: tls.current(),
      limits: { drainMs: DRAIN_MS },
    };
    const opened = await startArchiveServer(settings, { ...context, defer });
    tls.attach(opened.server);
    return opened;
  }

  /** Returns a function that resolves with true if the copy may have a removed payload. */
  function watchRemovals({ version, historyDigest }: Snapshot): () => Promise<boolean> {
    const size = version + 1;
    const hasErasure = watchErasures(files, trust, { size, root: historyDigest });
    return async () => (await hasErasure()) || (await countUnexpired(size)) !== unexpired;
  }

  /** Renews the lease until there is a removal, and then returns true. False after `stop`. */
  async function waitForRemoval({ snapshot }: ArchiveServer): Promise<boolean> {
    const hasRemoval = snapshot && watchRemovals(snapshot);
    while (!stop.aborted) {
      const startedAt = monotonicNow();
      try {
        if (await hasRemoval?.()) return true;
        leaseEnd = startedAt + LEASE_MS;
      } catch (error) {
        logger.warn({ err: error }, 'cannot check the archive for erasures and expiry; retrying');
      }
      await sleep(pollMs, stop);
    }
    return false;
  }

  /** Returns undefined after `stop`. */
  async function reopen({ address }: ArchiveServer): Promise<ArchiveServer | undefined> {
    // Keeps the port, where clients send their API key, and asks them to retry.
    const port = await reserve({ ...options.listener, address }, createStartingServer(tls.current()));
    try {
      while (!stop.aborted) {
        try {
          return await open({ listener: port.config, beforeListen: port.release });
        } catch (error) {
          if (!(error instanceof QedError) || error.kind !== 'unavailable') throw error;
          logger.warn({ err: error }, 'cannot reopen the archive; retrying');
        }
        await close();
        await sleep(pollMs, stop);
      }
      return undefined;
    } finally {
      await port.release();
    }
  }

  try {
    let current: ArchiveServer | undefined = await open({ listener: options.listener });
    options.onStarted(current);
    while (current && (await waitForRemoval(current))) {
      logger.info('the archive has erased or expired payloads: deleting the local copy');
      leaseEnd = -Infinity;
      await close();
      current = await reopen(current);
      if (current) logger.info(`reopened the archive. ${current.extent}`);
    }
  } finally {
    await close();
  }
}
