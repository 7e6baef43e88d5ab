// Sends concurrent single appends as one POST /events/multi, and splits the response.
//
// This layer is below retries and verification, so each call keeps its own idempotency key,
// deadline, error and receipt. A call waits only for the end of the current event loop turn, never
// for another request.
import { QedError } from '../../base/errors.ts';
import { fieldOf, itemsOf } from '../../base/json.ts';
import { isTransientStatus } from '../../base/retry.ts';
import { encodeUtf8 } from '../../crypto/encoding.ts';
import { readJson, type ParsedResponse } from './classify-response.ts';
import { type Transport, type TransportResponse } from './transport.ts';

/** Small enough that the client verifies one response while the node works on the next request. */
const CALLS_MAX = 32;
/** Larger events are sent alone, which bounds the size of a coalesced request. */
export const COALESCED_BYTES_MAX = 16 * 1024;

export interface Call {
  /** One item of `requests`, as JSON. */
  readonly item: string;
  /** The headers that are not specific to this call. */
  readonly headers: Readonly<Record<string, string>>;
  readonly signal: AbortSignal;
  readonly sendAlone: () => Promise<TransportResponse>;
}

export type Coalesce = (nodeUrl: string, call: Call) => Promise<ParsedResponse>;

interface Waiting {
  readonly call: Call;
  readonly resolve: (response: ParsedResponse | Promise<ParsedResponse>) => void;
  readonly reject: (error: unknown) => void;
}

export function createCoalescer(transport: Transport, defer: (task: () => void) => void): Coalesce {
  const groups = new Map<string, Waiting[]>();
  /** False once a proxy has shown that it does not forward the route. */
  let isRouted = true;

  function flush(nodeUrl: string): void {
    const all = groups.get(nodeUrl) ?? [];
    groups.delete(nodeUrl);
    const group = all.filter(({ call, reject }) => {
      if (call.signal.aborted) reject(call.signal.reason);
      return !call.signal.aborted;
    });
    const sent = group.length > 1 && isRouted ? sendTogether(nodeUrl, group) : sendEach(group);
    sent.catch((error: unknown) => group.forEach(({ reject }) => reject(error)));
  }

  async function sendEach(group: readonly Waiting[]): Promise<void> {
    await Promise.all(
      group.map(async ({ call, resolve, reject }) => {
        try {
          call.signal.throwIfAborted();
          resolve(await call.sendAlone());
        } catch (error) {
          reject(error);
        }
      }),
    );
  }

  async function sendTogether(nodeUrl: string, group: readonly Waiting[]): Promise<void> {
    const body = encodeUtf8(`{"requests":[${group.map(({ call }) => call.item).join(',')}]}`);
    const headers = { ...group.at(-1)!.call.headers, 'content-type': 'application/json' };
    const response = await transport('POST', `${nodeUrl}/events/multi`, headers, body, allAborted(group));
    const { status } = response;
    if (status === 404 || status === 405) isRouted = false;
    // A proxy may reject the body for its size, or because of one event in it.
    if (status >= 400 && !isTransientStatus(status)) {
      await sendEach(group);
      return;
    }
    const responses = status >= 200 && status < 300 ? split(response, group.length) : undefined;
    group.forEach(({ resolve }, i) => resolve(responses?.[i] ?? response));
  }

  return (nodeUrl, call) =>
    new Promise((resolve, reject) => {
      const group = groups.get(nodeUrl) ?? [];
      groups.set(nodeUrl, group);
      group.push({ call, resolve, reject });
      if (group.length === 1) defer(() => flush(nodeUrl));
      if (group.length === CALLS_MAX) flush(nodeUrl);
    });
}

/** The request continues as long as one of its calls waits for it. */
function allAborted(group: readonly Waiting[]): AbortSignal {
  const controller = new AbortController();
  let left = group.length;
  const leave = (): void => {
    if (--left === 0) controller.abort();
  };
  for (const { call } of group) call.signal.addEventListener('abort', leave);
  return controller.signal;
}

/** Returns the response that each call would have received alone. None of it is verified yet. */
function split(response: TransportResponse, count: number): readonly ParsedResponse[] {
  const json = readJson(response);
  const results = itemsOf(fieldOf(json, 'results'));
  const snapshots = itemsOf(fieldOf(json, 'snapshots'));
  if (results.length !== count) throw malformed(`expected ${count} results`);
  return results.map((result) => {
    const [status, version, at] = ['status', 'version', 'snapshot'].map((name) => fieldOf(result, name));
    if (status === 201 && typeof at === 'number') {
      const appended = {
        versions: [version, version],
        receipt: fieldOf(result, 'receipt'),
        signedSnapshot: fieldOf(snapshots[at], 'signedSnapshot'),
        incremental: fieldOf(snapshots[at], 'incremental'),
      };
      return { ...response, json: appended };
    }
    if (typeof status !== 'number' || status < 400) throw malformed('a result has no receipt and no error');
    const seconds = fieldOf(result, 'retryAfter');
    return {
      status,
      headers: typeof seconds === 'number' ? { 'retry-after': String(seconds) } : {},
      bytes: encodeUtf8(JSON.stringify(fieldOf(result, 'error') ?? null)),
    };
  });
}

function malformed(reason: string): QedError {
  return new QedError('server-failed', `malformed response from /events/multi: ${reason}`);
}
