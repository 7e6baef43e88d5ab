// The load: a number of connections, each with one request at a time.
//
// Without a rate, requests are sent back to back. With a rate, latency is measured from each
// request's scheduled time, to avoid coordinated omission.
import { setMaxListeners } from 'node:events';
import { fieldOf } from '../../base/json.ts';
import { sleep } from '../../base/sleep.ts';
import { classifyResponse } from '../../client/classify-response.ts';
import { decodeJson } from '../../crypto/encoding.ts';
import { QedError } from '../../base/errors.ts';
import { type Connection, type Reply } from './connection.ts';
import { type RequestGenerator } from './request-types.ts';
import { type Latencies } from './latency.ts';

export interface LoadOptions {
  readonly connections: readonly Connection[];
  readonly createGenerator: () => RequestGenerator;
  readonly durationMs: number;
  /** Largest number of requests. */
  readonly count: number;
  /** Requests per second over all connections. 0 means no limit. */
  readonly rate: number;
  /** One in this many responses is checked. 0 means none. */
  readonly sampleEvery: number;
  /** Aborted by the caller or by a fatal error to end the run. */
  readonly stop: AbortController;
}

export interface Tally {
  requests: number;
  events: number;
  /** Failed requests by error code. */
  readonly errors: Map<string, number>;
  sampled: number;
  verified: number;
  /** The first verification errors of sampled responses. */
  readonly refused: string[];
}

const PAUSE_AFTER_ERROR_MS = 20;
const REJECTIONS_MAX = 10;

/** Returns how many seconds it took. */
export async function runLoad(
  options: LoadOptions,
  tally: Tally,
  latencies: readonly Latencies[],
): Promise<number> {
  const { durationMs, count, rate, stop } = options;
  const begin = performance.now();
  const end = begin + durationMs;
  let issued = 0;
  // Every connection listens to this signal, so disable the leak warning.
  setMaxListeners(0, stop.signal);

  /** The time of the next request. Undefined after the last one. */
  function next(): number | undefined {
    const now = performance.now();
    const at = rate > 0 ? begin + (issued * 1000) / rate : now;
    if (issued >= count || now >= end || at >= end || stop.signal.aborted) return undefined;
    issued += 1;
    return at;
  }

  async function work(connection: Connection): Promise<void> {
    const nextRequest = options.createGenerator();
    for (let at = next(); at !== undefined; at = next()) {
      if (at > performance.now()) await sleep(at - performance.now(), stop.signal);
      if (stop.signal.aborted) return;
      const isSampled = options.sampleEvery > 0 && issued % options.sampleEvery === 0;
      const request = nextRequest(isSampled);
      const reply = await connection.send(request, isSampled);
      const took = performance.now() - at;
      if (reply.status >= 200 && reply.status < 300) {
        tally.requests += 1;
        tally.events += request.events;
        for (const one of latencies) one.add(took);
        if (isSampled && request.check !== undefined) sample(reply, request.check, tally);
      } else {
        const code = codeOf(reply);
        tally.errors.set(code, (tally.errors.get(code) ?? 0) + 1);
        // All other requests would fail authorization too.
        if (reply.status === 401 || reply.status === 403) stop.abort(errorOf(reply, request.path));
        await sleep(PAUSE_AFTER_ERROR_MS);
      }
    }
  }

  await Promise.all(options.connections.map(work));
  if (stop.signal.reason instanceof QedError) throw stop.signal.reason;
  return (performance.now() - begin) / 1000;
}

function sample({ bytes }: Reply, check: (json: unknown) => void, tally: Tally): void {
  tally.sampled += 1;
  try {
    check(decodeJson(bytes));
    tally.verified += 1;
  } catch (error) {
    if (tally.refused.length < REJECTIONS_MAX)
      tally.refused.push(error instanceof Error ? error.message : String(error));
  }
}

function errorOf({ status, bytes }: Reply, path: string): QedError | undefined {
  const verdict = classifyResponse({ status, headers: {}, bytes }, path, false);
  return verdict.kind === 'success' ? undefined : verdict.error;
}

function codeOf({ status, bytes }: Reply): string {
  const json = status === 0 ? undefined : decodeJson(bytes);
  const code = fieldOf(json, 'code');
  if (typeof code === 'string' && /^[a-z-]{1,40}$/.test(code)) return code;
  return status === 0 ? 'unreachable' : `http ${status}`;
}
