// Retries a request with failover between nodes and exponential backoff between rounds, all under
// one deadline. Invalid requests fail immediately.
//
// A write that may have taken effect without a response fails with `outcome-unknown`. Writes carry
// an idempotency key, so retrying them on any node is safe, unless they are marked `atMostOnce`.
import { backoffMs } from '../../core/base/retry.ts';
import type { Clock } from '../../core/base/clock.ts';
import { QedError } from '../../core/base/errors.ts';
import { createDiscovery, HIDDEN } from './node-discovery.ts';
import { createNodePool, type KnownNode, type ReadFrom } from './node-pool.ts';
import { type Transport, type TransportResponse } from './transport.ts';
import {
  classifyResponse,
  classifyFailure,
  readJson,
  type AttemptSuccess,
  type Failure,
  type AttemptResult,
} from './classify-response.ts';
import { type LogCaller, type LogRequest } from '../../core/verify/live/caller.ts';

export interface ApiRequest extends LogRequest {
  /** True for a write, which can take effect even if its response is lost. */
  readonly isWrite?: boolean;
  /**
   * Set for a write without an idempotency key, which is retried only if it certainly had no
   * effect.
   */
  readonly atMostOnce?: boolean;
  /** True if status 202, which has no receipt, is a success. */
  readonly isForGateway?: boolean;
  /** Disables retries and returns the response regardless of its status. */
  readonly once?: boolean;
  /** True for a request that a healthy node completes quickly, such as a small append. */
  readonly isSmall?: boolean;
  /**
   * Makes the request try the configured endpoints first, and receives the one that answers. It is
   * not called for a discovered node, whose address a server has chosen.
   */
  readonly onEndpoint?: ((url: string) => void) | undefined;
  /** A first attempt that the request shared with others. Retries continue from its result. */
  readonly first?: FirstAttempt | undefined;
}

export interface FirstAttempt {
  /** The nodes of the first round, beginning with the node that was tried. */
  readonly nodes: readonly KnownNode[];
  readonly result: AttemptResult;
}

/** Injected dependencies: network, clock, randomness and timers. */
export interface RetryDependencies {
  readonly transport: Transport;
  /** Unix time in milliseconds. */
  readonly now: () => number;
  /** Returns a random number from 0 (inclusive) to 1 (exclusive). */
  readonly jitter: () => number;
  /** Resolves after that time, or at once when the signal is aborted. Never rejects. */
  readonly sleep: (milliseconds: number, signal?: AbortSignal) => Promise<void>;
}

export interface CallerOptions extends RetryDependencies {
  /** At least one base URL, without a trailing slash. */
  readonly endpoints: readonly string[];
  readonly apiKey: string | undefined;
  /** Timeout per attempt. */
  readonly attemptMs: number;
  readonly readFrom?: ReadFrom | undefined;
  /** Accepts the local state of a node, unless it lacks the requested version. */
  readonly stale?: boolean | undefined;
  /** Enables discovery of other cluster members. */
  readonly discover?: boolean | undefined;
  /** The timer for attempts. Default: `sleep`, which needs a costly AbortSignal to be cancelled. */
  readonly after?: Clock['after'] | undefined;
}

export interface Caller extends LogCaller {
  /** Sends a request, with retries and failover. `until` is the absolute deadline. */
  readonly call: (request: ApiRequest, until: number) => Promise<TransportResponse>;
  /** Like `call`, but parses the response as JSON. */
  readonly callJson: (request: ApiRequest, until: number) => Promise<unknown>;
  /** Makes only the first attempt of a write with a JSON response. */
  readonly begin: (request: ApiRequest, until: number) => Promise<FirstAttempt>;
}

/**
 * The fraction of the attempt timeout used in the first round if there are several nodes, so that
 * the client fails over quickly from a paused node.
 */
const FIRST_TIMEOUT_FRACTION = 0.3;

export function createCaller(options: CallerOptions): Caller {
  const { now, sleep, attemptMs, after = timerOf(sleep) } = options;
  const nodes = createNodePool(options.endpoints, options.readFrom ?? 'stay', now);
  const discover = options.discover === true ? createDiscovery(nodes, fetchJson, now) : () => undefined;

  async function send(given: ApiRequest, until: number, isJson: boolean): Promise<AttemptSuccess> {
    let request = options.stale && !given.isWrite ? { stale: true, ...given } : given;
    let maybeDone = false;
    let error: QedError | undefined;
    let { nodes: queue = [], result: shared } = given.first ?? {};
    let failures: readonly Failure[] = [];
    const backoff = backoffWithin(until - now());
    discover('when old');
    for (let round = 0; ;) {
      if (queue.length === 0) queue = roundFor(request);
      const [node, ...others] = queue;
      const timeoutMs = timeoutOf(request, round);
      const remainingMs = until - now();
      const result = shared ?? (await attempt(node!, request, Math.min(timeoutMs, remainingMs), isJson));
      shared = undefined;
      updateHealth(node!, request, result);
      if (result.kind === 'success') {
        if (node!.isConfigured) request.onEndpoint?.(node!.url);
        return result;
      }
      // An attempt that the deadline cut short must not hide why the earlier ones failed.
      const isCutShort = result.isTimeout === true && remainingMs < timeoutMs;
      if (!error || !(isCutShort || hidesOutage(result, error, request))) error = result.error;
      queue = others;
      if (result.isRateLimit === true) {
        queue = [];
        failures = [];
      }
      if (result.kind === 'invalid' && mayLag(result.error, request)) {
        request = { ...request, stale: false };
        queue = [];
        error = undefined;
        continue;
      }
      maybeDone ||= request.isWrite === true && result.maybeDone;
      const wait =
        queue.length > 0 ? 0 : waitMs([...failures, result], backoffMs(round, backoff, options.jitter));
      const isOver = result.kind === 'invalid' || isLast(request, maybeDone) || now() + wait >= until;
      if (isOver || wait === Infinity) throw maybeDone ? outcomeUnknown(error, request) : error;
      discover('soon');
      failures = queue.length > 0 ? [...failures, result] : [];
      if (queue.length > 0) continue;
      await sleep(wait, request.signal);
      round += 1;
    }
  }

  async function begin(request: ApiRequest, until: number): Promise<FirstAttempt> {
    discover('when old');
    const round = nodes.round('write');
    const result = await attempt(round[0]!, request, Math.min(timeoutOf(request, 0), until - now()), true);
    if (result.kind === 'success') nodes.succeeded(round[0]!);
    return { nodes: round, result };
  }

  function roundFor(request: ApiRequest): readonly KnownNode[] {
    if (request.onEndpoint) return nodes.configuredFirst();
    return nodes.round(isForLeader(request) ? 'write' : 'read');
  }

  function timeoutOf({ atMostOnce, isSmall }: ApiRequest, round: number): number {
    // One endpoint may be a load balancer, so a small request keeps time for a retry.
    if ((nodes.count === 1 && !isSmall) || atMostOnce === true) return attemptMs;
    return Math.min(attemptMs * FIRST_TIMEOUT_FRACTION * 2 ** round, attemptMs);
  }

  /** True if replication lag could explain the error, so a linearizable retry may succeed. */
  function mayLag({ code }: QedError, { stale }: ApiRequest): boolean {
    const isBehind = code === 'version-unknown' || code === 'log-empty';
    return isBehind && stale === true;
  }

  function updateHealth(node: KnownNode, request: ApiRequest, result: AttemptResult): void {
    if (result.kind === 'success') nodes.succeeded(node);
    else if (result.kind !== 'invalid' && result.isRateLimit !== true && !request.signal?.aborted)
      nodes.failed(node, result.retryAfterMs);
  }

  /** Sends a discovery request, whose success does not change the preferred node. */
  async function fetchJson(node: KnownNode, path: string, timeoutMs: number): Promise<unknown> {
    const result = await attempt(node, { method: 'GET', path }, timeoutMs, true);
    if (result.kind === 'success') return result.json;
    if (result.kind === 'lost') nodes.failed(node);
    return result.error.code === 'not-found' ? HIDDEN : undefined;
  }

  async function attempt(
    node: KnownNode,
    request: ApiRequest,
    timeoutMs: number,
    isJson: boolean,
  ): Promise<AttemptResult> {
    const url = node.url + pathOf(request);
    const timeout = new AbortController();
    const abort = (): void => timeout.abort();
    const cancelTimer = after(Math.max(timeoutMs, 0) + (request.waitMs ?? 0), abort);
    request.signal?.addEventListener('abort', abort);
    try {
      if (request.signal?.aborted) abort();
      const headers = { ...request.headers, ...authorization(options.apiKey) };
      const sent = options.transport(request.method, url, headers, request.body, timeout.signal);
      const response = await orAborted(sent, timeout.signal);
      return request.once === true
        ? { kind: 'success', response, json: isJson ? readJson(response) : undefined }
        : classifyResponse(response, url, isJson, request.isForGateway);
    } catch (error) {
      return classifyFailure(error, url, timeout.signal.aborted);
    } finally {
      request.signal?.removeEventListener('abort', abort);
      cancelTimer();
    }
  }

  return {
    call: async (request, until) => (await send(request, until, false)).response,
    callJson: async (request, until) => (await send(request, until, true)).json,
    begin,
    rotate: nodes.rotate,
  };
}

function timerOf(sleep: RetryDependencies['sleep']): Clock['after'] {
  return (ms, run) => {
    const cancelled = new AbortController();
    void sleep(ms, cancelled.signal).then(() => cancelled.signal.aborted || run());
    // Without a reason, `abort` would create an exception with a stack trace.
    return () => cancelled.abort('cancelled');
  };
}

/**
 * True if this failure would hide an earlier `no-leader`. Without a majority some nodes are down,
 * but only a running node reports the cause and remedy.
 */
function hidesOutage({ error }: Failure, earlier: QedError, { isWrite }: ApiRequest): boolean {
  return !isWrite && error.code === 'unreachable' && earlier.code === 'no-leader';
}

function isLast({ once, signal, atMostOnce }: ApiRequest, maybeDone: boolean): boolean {
  return once === true || signal?.aborted === true || (atMostOnce === true && maybeDone);
}

function isForLeader({ isWrite, stale }: ApiRequest): boolean {
  return isWrite === true || stale === false;
}

function pathOf({ path, stale }: ApiRequest): string {
  return stale === true ? `${path}${path.includes('?') ? '&' : '?'}stale=true` : path;
}

/** Rejects when the signal is aborted, even if the transport ignores the signal. */
function orAborted<Result>(sent: Promise<Result>, signal: AbortSignal): Promise<Result> {
  return new Promise((resolve, reject) => {
    signal.addEventListener('abort', () => reject(new Error('request timed out')), { once: true });
    sent.then(resolve, reject);
  });
}

function authorization(apiKey: string | undefined): Record<string, string> {
  return apiKey === undefined ? {} : { 'api-key': apiKey };
}

/**
 * The backoff for a call with this much time. A call ends when its next wait would pass the
 * deadline, so a short one needs short waits.
 */
function backoffWithin(totalMs: number) {
  return { initialMs: 50, maxMs: Math.min(Math.max(totalMs / 6, 1_000), 5_000) };
}

/** The wait after a failed round, or Infinity if retrying is pointless. */
function waitMs(failures: readonly Failure[], backoff: number): number {
  if (failures.every(({ kind }) => kind === 'broken')) return Infinity;
  const requestedMs = Math.min(...failures.map(({ retryAfterMs = 0 }) => retryAfterMs));
  return Math.max(requestedMs, backoff);
}

function outcomeUnknown(error: QedError, request: ApiRequest): QedError {
  const key = request.headers?.['idempotency-key'];
  const again =
    error.code === 'trust-outdated'
      ? 'A recovery has made the log forget its idempotency keys, so check whether the events are in the log before you add them again.'
      : `Retry with the same idempotency key${key === undefined ? '' : `, ${key}`}: the request is logged only once.`;
  return new QedError('outcome-unknown', `${error.message}; the events may or may not have been logged`, {
    cause: error,
    hint: error.hint === undefined ? again : `${error.hint} ${again}`,
  });
}
