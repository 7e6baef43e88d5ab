// --log-access: counts reads, exports and denied requests, and appends them as access events.
//
// Each count is logged at most once. If the outcome of an append is unknown, the same event is
// retried, which the log recognises. Only counts that were certainly not logged are counted again.
import { type FastifyBaseLogger } from 'fastify';
import { waitAtMost } from '../../../core/base/clock.ts';
import { hasCode, reasonOf } from '../../../core/base/errors.ts';
import { type App } from '../../http-toolkit/create-server.ts';
import { credentialName } from '../../http-toolkit/request-log.ts';
import { type Node } from '../../runtime/node.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { accessEvent } from '../../../core/protocol/system-events/activity.ts';
import { randomSeed } from '../../state/request.ts';
import { AccessCounter, type MinuteCounts, type ReadType } from './access-counter.ts';
import { createSubjectResolver, type ReadSubject } from './read-subject.ts';

/** The events of a response, or the path of a bundle of chunks. */
type Result = readonly { readonly version: number; readonly kind: number }[] | string;

declare module 'fastify' {
  interface FastifyInstance {
    /** Routes await this for each response with headers or payloads. Set by --log-access. */
    countRead?: (
      request: FastifyRequest,
      type: ReadType,
      result: Result,
      subject: ReadSubject,
    ) => Promise<void>;
    /** Counts a denial that the status of the response does not show. */
    countDenied?: (request: FastifyRequest) => void;
  }
}

const FLUSH_MS = 5_000;
const CLOSE_MS = 3_000;

export function startAccessLog(node: Node, now: () => number, logger: Pick<FastifyBaseLogger, 'warn'>) {
  const { identity, reader, writer } = node;
  const counter = new AccessCounter();
  const tenantIdOf = createSubjectResolver(node);
  const inFlight = new Map<MinuteCounts, Promise<void>>();
  /** The salt of each event that may have been logged. No new event is made meanwhile. */
  const uncertain = new Map<MinuteCounts, Uint8Array>();
  const timer = setInterval(() => void flush(), FLUSH_MS).unref();
  let isFailing = false;
  let flushedVersion = reader.version;

  async function append(summary: MinuteCounts): Promise<void> {
    const salt = uncertain.get(summary) ?? randomSeed();
    try {
      await writer.addSystemEvent(accessEvent, { ...summary, nodeId: identity.nodeId, salt });
      uncertain.delete(summary);
      isFailing = false;
    } catch (error) {
      if (!isFailing) logger.warn(`cannot log access: ${reasonOf(error)}`);
      isFailing = true;
      if (hasCode(error, 'outcome-unknown')) uncertain.set(summary, salt);
      // A retry that fails says nothing about the earlier attempt.
      else if (!uncertain.has(summary)) counter.requeue(summary);
    }
  }

  async function appendAll(summaries: readonly MinuteCounts[]): Promise<void> {
    for (const summary of summaries)
      inFlight.set(
        summary,
        append(summary).finally(() => inFlight.delete(summary)),
      );
    await Promise.all(inFlight.values());
  }

  /** True if the log ends with another kind of event, or has gained one since the last call. */
  function isActive(): boolean {
    const { version = -1 } = reader;
    const first = Math.max(0, Math.min((flushedVersion ?? -1) + 1, version));
    flushedVersion = version;
    try {
      for (let at = version; at >= first; at--) if (reader.entry(at).kind !== KIND.access) return true;
      return false;
    } catch {
      // The node is unhealthy, which the append reports.
      return true;
    }
  }

  /** Appends the minutes that have ended. Never rejects: failed appends are retried. */
  function flush(): Promise<void> {
    if (inFlight.size > 0) return appendAll([]);
    return appendAll(uncertain.size > 0 ? [...uncertain.keys()] : counter.take(now(), isActive()));
  }

  return {
    /** Call before the listener is ready. */
    watch: (app: App) => {
      app.countRead = async (request, type, result, subject) => {
        const tenantId = await tenantIdOf(subject);
        counter.read(now(), credentialName(request), type, identify(result), tenantId);
      };
      app.countDenied = (request) => counter.denied(now(), credentialName(request));
      // Unlike onResponse, this also runs if the caller has disconnected.
      app.addHook('onSend', (request, { statusCode }, _payload, done) => {
        const isThrottledFailure = statusCode === 429 && request.credential.rejection !== undefined;
        if (statusCode === 401 || statusCode === 403 || isThrottledFailure) app.countDenied?.(request);
        done();
      });
    },
    flush,
    /** Appends all remaining counts, or else writes them to the process log. */
    close: async () => {
      clearInterval(timer);
      const retries = [...uncertain.keys()].filter((summary) => !inFlight.has(summary));
      await waitAtMost(CLOSE_MS, appendAll([...retries, ...counter.take(Infinity, true)]));
      for (const summary of new Set([...uncertain.keys(), ...inFlight.keys()]))
        logger.warn(summary, 'cannot confirm that these access counts were logged');
      for (const summary of counter.take(Infinity, true))
        logger.warn(summary, 'cannot append these access counts');
    },
  };
}

function identify(result: Result): string {
  if (typeof result === 'string') return result;
  const versions = result.filter(({ kind }) => kind !== KIND.access).map(({ version }) => version);
  return [versions[0], versions.at(-1), versions.length].join();
}
