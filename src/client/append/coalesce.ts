// Makes the first attempt of concurrent single appends as one POST /events/multi, and verifies one
// receipt for all events that the log appended together.
//
// A call that does not succeed continues alone, with its own idempotency key, deadline and error.
// A call waits only for the end of the current event loop turn, never for another request.
import { QedError } from '../../core/base/errors.ts';
import { fieldOf, itemsOf } from '../../core/base/json.ts';
import { encodeHex, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { post, withOrigin, type Session } from '../session.ts';
import { mayBeLag } from '../../core/verify/live/accept-snapshot.ts';
import { classifyFailure, classifyResponse, type AttemptResult } from '../transport/classify-response.ts';
import {
  resultOf,
  sendAlone,
  withAppendedHint,
  withHeaders,
  type CallResult,
  type Call,
  type Progress,
} from './send.ts';
import { acceptReceipt, readResponse } from '../../core/verify/live/receipt.ts';

const PATH = '/events/multi';
/**
 * Maximum calls per request: few enough that the client verifies one response while the node works
 * on the next request.
 */
const CALLS_MAX = 32;

export type Coalesce = (call: Call) => Promise<CallResult>;

interface Waiting {
  readonly call: Call;
  readonly resolve: (result: CallResult | Promise<CallResult>) => void;
  readonly reject: (error: unknown) => void;
}

type Group = readonly Waiting[];

export function createCoalescer(session: Session): Coalesce {
  const groups = new Map<string, Waiting[]>();
  /** False once a proxy has shown that it does not forward the route. */
  let isRouted = true;

  function flush(name: string): void {
    const group = groups.get(name) ?? [];
    groups.delete(name);
    if (group.length > 1 && isRouted) rejectOnError(group, sendTogether(group));
    else sendEach(group);
  }

  function sendEach(group: Group, progress?: Progress): void {
    for (const { call, resolve } of group) resolve(sendAlone(session, call, progress));
  }

  async function sendTogether(group: Group): Promise<void> {
    const { until } = group[0]!.call;
    const body = encodeUtf8(`{"requests":[${group.map(({ call }) => call.item).join(',')}]}`);
    const request = { ...post(PATH, 'application/json', body), isWrite: true, isSmall: true };
    const head = (await session.head?.version()) ?? -1;
    const { nodes, result } = await withOrigin(session, until, (origin) =>
      session.caller.begin(
        withHeaders(
          request,
          group.map(({ call }) => call),
          origin,
          head,
        ),
        until,
      ),
    );
    if (result.kind === 'success') {
      for (const { part, json, failure } of split(result.json, group, nodes[0]!.url + PATH))
        if (failure) sendEach(part, { first: { nodes, result: failure } });
        else rejectOnError(part, accept(part, json, Math.max(head, 0)));
    } else if (result.rejectedWith === undefined) sendEach(group, { first: { nodes, result } });
    else {
      // A proxy may reject the route, the size of the body, or one event in it.
      if (result.rejectedWith === 404 || result.rejectedWith === 405) isRouted = false;
      sendEach(group);
    }
  }

  async function accept(group: Group, json: unknown, since: number): Promise<void> {
    const response = readResponse(json);
    const [, logged] = response.versions;
    try {
      const accepted = await acceptReceipt(
        session,
        response,
        group.map(({ call }) => call),
        since,
      );
      group.forEach(({ call, resolve }, i) => resolve(resultOf(session, accepted, call, i)));
    } catch (error) {
      if (!mayBeLag(error)) throw withAppendedHint(logged, error);
      sendEach(group, { logged });
    }
  }

  return (call) =>
    new Promise((resolve, reject) => {
      const name = keySourceOf(call);
      const group = groups.get(name) ?? [];
      groups.set(name, group);
      group.push({ call, resolve, reject });
      if (group.length === 1) session.defer(() => flush(name));
      if (group.length === CALLS_MAX) flush(name);
    });
}

/**
 * Identifies where a call's tenant key comes from. A wrong or unavailable tenant key fails a whole
 * receipt, so each source has its own group.
 */
function keySourceOf({ items }: Call): string {
  const { tenant } = items[0]!;
  if (tenant === undefined) return 'none';
  return typeof tenant === 'string' ? 'secret' : `${tenant.name} ${encodeHex(tenant.key)}`;
}

function rejectOnError(group: Group, work: Promise<void>): void {
  work.catch((error: unknown) => group.forEach(({ reject }) => reject(error)));
}

interface Result {
  readonly part: Group;
  readonly json?: unknown;
  readonly failure?: AttemptResult;
}

/** Assigns the results to their calls. No result is verified yet. */
function split(response: unknown, group: Group, url: string): readonly Result[] {
  const results = itemsOf(fieldOf(response, 'results'));
  const counts = results.map(countOf);
  if (counts.includes(0) || counts.reduce((sum, count) => sum + count, 0) !== group.length) {
    const message = `malformed response from ${url}: expected results for ${group.length} requests`;
    return [{ part: group, failure: classifyFailure(new QedError('server-failed', message), url, false) }];
  }
  const rest = [...group];
  return results.map((json, i) => {
    const part = rest.splice(0, counts[i]);
    const status = fieldOf(json, 'status');
    const seconds = fieldOf(json, 'retryAfter');
    if (typeof status !== 'number') return { part, json };
    const headers = typeof seconds === 'number' ? { 'retry-after': String(seconds) } : {};
    const bytes = encodeUtf8(JSON.stringify(fieldOf(json, 'error') ?? null));
    return { part, failure: classifyResponse({ status, headers, bytes }, url, true) };
  });
}

/** The number of requests that a result covers, or 0 if it is malformed. */
function countOf(result: unknown): number {
  const status = fieldOf(result, 'status');
  if (typeof status === 'number') return status >= 400 ? 1 : 0;
  const [first, last] = itemsOf(fieldOf(result, 'versions'));
  if (typeof first !== 'number' || typeof last !== 'number') return 0;
  return Number.isInteger(last - first) && last >= first ? last - first + 1 : 0;
}
