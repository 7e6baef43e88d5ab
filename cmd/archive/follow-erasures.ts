// Keeps qed archive serve from serving erased events. It answers from a local copy of the archive,
// so after an erasure it closes the whole server, with its copy and caches, and starts another.
import { watchErasures } from '../../src/archive/erasure-watch.ts';
import { Cleanup } from '../../src/base/cleanup.ts';
import { QedError } from '../../src/base/errors.ts';
import { sleep } from '../../src/base/sleep.ts';
import { reserve } from '../../src/http/listen.ts';
import { createStartingServer } from '../../src/http/starting-server.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { type ListenerTls } from '../cli/tls-flags.ts';
import { startArchiveServer, type ArchiveServer, type ArchiveServerOptions } from './archive-server.ts';

const POLL_MS = 5_000;
/** How long the copy may be served after the archive was last seen without a later erasure. */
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
export async function serveFollowingErasures(options: FollowOptions, context: ProcessContext): Promise<void> {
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

  function admit(): void {
    if (monotonicNow() < leaseEnd) return;
    throw new QedError('busy', 'cannot serve the archive: it may have erased events since it was last read', {
      hint: 'Retry later. The logs of qed archive serve show the cause.',
    });
  }

  async function open(
    where: Pick<ArchiveServerOptions, 'listener' | 'beforeListen'>,
  ): Promise<ArchiveServer> {
    leaseEnd = monotonicNow() + LEASE_MS;
    const settings = { ...options, ...where, admit, tls: tls.current(), limits: { drainMs: DRAIN_MS } };
    const opened = await startArchiveServer(settings, { ...context, defer });
    tls.attach(opened.server);
    return opened;
  }

  /** Renews the lease until there is an erasure, and then returns true. False after `stop`. */
  async function waitForErasure({ snapshot }: ArchiveServer): Promise<boolean> {
    const hasErasure =
      snapshot && watchErasures(files, trust, { size: snapshot.version + 1, root: snapshot.historyDigest });
    while (!stop.aborted) {
      const startedAt = monotonicNow();
      try {
        if (await hasErasure?.()) return true;
        leaseEnd = startedAt + LEASE_MS;
      } catch (error) {
        logger.warn({ err: error }, 'cannot check the archive for erasures; retrying');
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
    while (current && (await waitForErasure(current))) {
      logger.info('the archive has a new erasure: deleting the local copy');
      leaseEnd = -Infinity;
      await close();
      current = await reopen(current);
      if (current) logger.info(`reopened the archive. ${current.extent}`);
    }
  } finally {
    await close();
  }
}
