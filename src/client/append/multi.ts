// One attempt of several single appends as POST /events/multi. The events that the log has appended
// together share one receipt.
import { QedError } from '../../core/base/errors.ts';
import { fieldOf, itemsOf } from '../../core/base/json.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { post, withOrigin, type Session } from '../session.ts';
import { mayBeLag } from '../../core/verify/live/accept-snapshot.ts';
import { classifyFailure, classifyResponse } from '../transport/classify-response.ts';
import {
  resultOf,
  withAppendedHint,
  withHeaders,
  type CallResult,
  type Call,
  type Progress,
} from './send.ts';
import { acceptReceipt, readResponse } from '../../core/verify/live/receipt.ts';

const PATH = '/events/multi';

/** A result for each call, or else the progress from which each call can continue alone. */
export type Verified = { readonly results: readonly CallResult[] } | { readonly progress: Progress };

/** Consecutive calls that share a receipt or a failure. */
export interface Part {
  readonly count: number;
  /** Rejects if the part has a receipt that cannot be verified. */
  readonly verify: () => Promise<Verified>;
}

export interface MultiAttempt {
  /** The parts cover all calls, in order. */
  readonly parts: readonly Part[];
  /** The status with which a proxy has rejected the route, the size of the body, or an event. */
  readonly rejectedWith?: number;
}

/** Sends the calls once. Each must have an `item`. */
export async function attemptMulti(
  session: Session,
  calls: readonly Call[],
  { isOrdered = false } = {},
): Promise<MultiAttempt> {
  const { until } = calls[0]!;
  const items = calls.map(({ item }) => item).join(',');
  const body = encodeUtf8(`{"requests":[${items}]${isOrdered ? ',"ordered":true' : ''}}`);
  const request = { ...post(PATH, 'application/json', body), isWrite: true, isSmall: true };
  const head = (await session.head?.version()) ?? -1;
  const first = await withOrigin(session, until, (origin) =>
    session.caller.begin(withHeaders(request, calls, origin, head), until),
  );
  const { nodes, result } = first;
  if (result.kind !== 'success') {
    const { rejectedWith } = result;
    if (rejectedWith === undefined) return { parts: [unfinished(calls.length, { first })] };
    return { parts: [unfinished(calls.length, {})], rejectedWith };
  }

  const url = nodes[0]!.url + PATH;
  const results = itemsOf(fieldOf(result.json, 'results'));
  const counts = results.map(countOf);
  if (counts.includes(0) || counts.reduce((sum, count) => sum + count, 0) !== calls.length) {
    const message = `malformed response from ${url}: expected results for ${calls.length} requests`;
    const failure = classifyFailure(new QedError('server-failed', message), url, false);
    return { parts: [unfinished(calls.length, { first: { nodes, result: failure } })] };
  }
  const rest = [...calls];
  const parts = results.map((json, i): Part => {
    const own = rest.splice(0, counts[i]);
    const failure = failureOf(json, url);
    if (failure) return unfinished(own.length, { first: { nodes, result: failure } });
    return { count: own.length, verify: () => verifyReceipt(session, own, json, Math.max(head, 0)) };
  });
  return { parts };
}

function unfinished(count: number, progress: Progress): Part {
  return { count, verify: () => Promise.resolve({ progress }) };
}

async function verifyReceipt(
  session: Session,
  calls: readonly Call[],
  json: unknown,
  since: number,
): Promise<Verified> {
  const response = readResponse(json);
  const [, logged] = response.versions;
  try {
    const accepted = await acceptReceipt(session, response, calls, since);
    return { results: calls.map((call, i) => resultOf(session, accepted, call, i)) };
  } catch (error) {
    if (!mayBeLag(error)) throw withAppendedHint(logged, error);
    return { progress: { logged } };
  }
}

/** Classifies a result like a response of its own. Undefined if the result is a receipt. */
function failureOf(result: unknown, url: string) {
  const status = fieldOf(result, 'status');
  if (typeof status !== 'number') return undefined;
  const seconds = fieldOf(result, 'retryAfter');
  const headers = typeof seconds === 'number' ? { 'retry-after': String(seconds) } : {};
  const bytes = encodeUtf8(JSON.stringify(fieldOf(result, 'error') ?? null));
  return classifyResponse({ status, headers, bytes }, url, true);
}

/** The number of requests that a result covers, or 0 if it is malformed. */
function countOf(result: unknown): number {
  const status = fieldOf(result, 'status');
  if (typeof status === 'number') return status >= 400 ? 1 : 0;
  const [first, last] = itemsOf(fieldOf(result, 'versions'));
  if (typeof first !== 'number' || typeof last !== 'number') return 0;
  return Number.isInteger(last - first) && last >= first ? last - first + 1 : 0;
}
