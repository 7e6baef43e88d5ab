// How a request waits for the archive. A lookup reads every erasure in its range, and may list the
// store. In a large log it outlasts its request, so the limits on requests do not bound lookups.
import { type FastifyRequest } from 'fastify';
import { waitAtMost, type Pause } from '../../../core/base/clock.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { type App } from '../../http-toolkit/create-server.ts';
import { ownerOf } from '../../http-toolkit/owner.ts';

export const OWNER_LOOKUPS_MAX = 4;
const POLL_MS = 50;

/**
 * Starts `find`, or joins the owner's running lookup with the same key. Resolves with undefined if
 * it has no result within the timeout. `find` must not reject.
 */
type Lookup<Result> = (
  request: FastifyRequest,
  key: string,
  timeoutMs: number,
  find: (pause: Pause) => Promise<Result | undefined>,
) => Promise<Result | undefined>;

export interface ArchiveWaits {
  /** Polls in the owner's turns. Also ends at the timeout, a disconnect or a shutdown. */
  readonly until: (request: FastifyRequest, condition: () => boolean, timeoutMs: number) => Promise<void>;
  readonly createLookup: <Result>() => Lookup<Result>;
}

export function createArchiveWaits(app: App): ArchiveWaits {
  let isClosing = false;
  app.addHook('preClose', (done) => {
    isClosing = true;
    done();
  });

  async function until(request: FastifyRequest, condition: () => boolean, timeoutMs: number): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    const pause = app.turns.pauseFor(request);
    while (!request.socket.destroyed && !condition()) {
      if (isClosing || performance.now() >= deadline) return;
      await sleep(POLL_MS);
      await pause();
    }
  }

  function createLookup<Result>(): Lookup<Result> {
    type Running = Promise<Result | undefined>;
    const byOwner = new Map<string | undefined, Map<string, Running>>();

    function joinOrStart(owner: string | undefined, key: string, start: () => Running): Running | undefined {
      const lookups = byOwner.get(owner) ?? new Map<string, Running>();
      if (lookups.has(key) || lookups.size >= OWNER_LOOKUPS_MAX) return lookups.get(key);
      const running = start().finally(() => {
        lookups.delete(key);
        if (lookups.size === 0) byOwner.delete(owner);
      });
      byOwner.set(owner, lookups.set(key, running));
      return running;
    }

    return async (request, key, timeoutMs, find) => {
      const deadline = performance.now() + timeoutMs;
      const owner = ownerOf(request.credential);
      const pause = app.turns.pauseFor(request);
      let running: Running | undefined;
      await until(
        request,
        () => (running = joinOrStart(owner, key, () => find(pause))) !== undefined,
        timeoutMs,
      );
      const result = running && (await waitAtMost(Math.max(0, deadline - performance.now()), running));
      // All requests that have joined the lookup resume together.
      await pause();
      return result;
    };
  }

  return { until, createLookup };
}
