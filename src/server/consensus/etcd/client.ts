// Client for the JSON gateway of etcd 3.4 and later. It uses one endpoint at a time. On an error or
// timeout it fails over to the next and aborts all requests to the previous one.
//
// Timeouts back off exponentially: a stalled etcd still processes every request it received, so
// fast retries would prevent it from recovering. They double only once every endpoint has failed.
// While etcd replaces a hung leader, all members drop requests, and a timeout that doubled with
// each would be longest on reaching the hung member, after the others have recovered.
import { Agent, request, type Dispatcher } from 'undici';
import { z } from 'zod';
import { type Clock } from '../../../core/base/clock.ts';
import { readLimited } from '../../../core/base/http/read-limited.ts';
import { decodeJson } from '../../../core/crypto/encoding.ts';
import { QedError, reasonOf, hasCode } from '../../../core/base/errors.ts';

export interface EtcdAccess {
  /** URLs of members, such as http://10.0.0.1:2379. */
  readonly endpoints: readonly string[];
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** CA bundle, client certificate and client key, in PEM. */
  readonly tls?:
    | {
        readonly ca?: string | undefined;
        readonly cert?: string | undefined;
        readonly key?: string | undefined;
      }
    | undefined;
}

export interface EtcdClient {
  /** Incremented on every failover. */
  readonly generation: number;
  /** Send time of the latest successful request. */
  readonly lastContactAt: number;
  readonly call: <Schema extends z.ZodType>(
    path: string,
    body: unknown,
    schema: Schema,
    signal?: AbortSignal,
  ) => Promise<z.output<Schema>>;
  readonly txn: (request: object, signal?: AbortSignal) => Promise<z.output<typeof txnResponse>>;
  /** Streams watch events. Throws on failover. */
  readonly watch: (create: unknown, signal: AbortSignal) => AsyncGenerator<readonly KeyValue[]>;
  /** Switches to the next endpoint, unless `generation` is stale. */
  readonly failOver: (generation: number) => void;
  /** Asks every endpoint for its health, and describes each failure. Causes no failover. */
  readonly checkEndpoints: () => Promise<readonly string[]>;
  readonly close: () => Promise<void>;
}

/** etcd encodes numbers as strings and omits zero values. */
const number = z
  .string()
  .regex(/^\d{1,16}$/)
  .transform(Number)
  .default(0);
const bytes = z
  .string()
  .default('')
  .transform((text): Uint8Array => Buffer.from(text, 'base64'));

const keyValue = z.object({
  key: bytes.transform((key) => Buffer.from(key).toString()),
  value: bytes,
  create_revision: number,
  mod_revision: number,
  version: number,
});
export type KeyValue = z.output<typeof keyValue>;

const header = z.object({ revision: number });
const found = z.object({ kvs: z.array(keyValue).default([]), more: z.boolean().default(false) });
export type RangeResult = z.output<typeof found>;
export const rangeResponse = found.extend({ header });
export const txnResponse = z.object({
  header,
  succeeded: z.boolean().default(false),
  responses: z
    .array(z.object({ response_range: found.optional() }))
    .default([])
    .transform((list) => list.map((one) => one.response_range ?? { kvs: [], more: false })),
});

const watchResponse = z.object({
  result: z
    .object({
      canceled: z.boolean().default(false),
      cancel_reason: z.string().default(''),
      compact_revision: number,
      events: z.array(z.object({ kv: keyValue })).default([]),
    })
    .optional(),
  error: z.object({ message: z.string().default('') }).optional(),
});
const errorResponse = z.object({ message: z.string(), code: z.number() });
const authResponse = z.object({ token: z.string() });

const TIMEOUT_MS = 1_000;
/** Shorter than the timeouts of those who ask a node for its status. */
const HEALTH_MS = 1_500;
const DOUBLINGS_MAX = 4;
/** Assumed minimum throughput, used to scale timeouts with request size. */
const BYTES_A_SECOND = 1024 * 1024;
const RESPONSE_BYTES_MAX = 64 * 1024 * 1024;
const LINE_BYTES_MAX = 16 * 1024 * 1024;
const NEWLINE = 10;
/** Codes of gRPC: invalid argument, permission denied, unauthenticated. */
const REJECTION_CODES: readonly number[] = [3, 7, 16];

export function openEtcdClient(access: EtcdAccess, clock: Clock): EtcdClient {
  const { endpoints, user, password, tls } = access;
  const agent = new Agent({
    // With HTTP/2, a dead connection would stay in use after its requests have timed out.
    allowH2: false,
    connections: 32,
    pipelining: 1,
    bodyTimeout: 0,
    headersTimeout: 0,
    connect: { ...tls },
  });
  let generation = 0;
  let failures = 0;
  let lastContactAt = -Infinity;
  let failedAt = -Infinity;
  let token: string | undefined;
  /** Abort callbacks of the requests in flight to the current endpoint. */
  const waiting = new Set<() => void>();

  function failOver(given: number): void {
    if (given !== generation) return;
    generation += 1;
    // Concurrent failures count as one.
    if (clock.now() - failedAt > TIMEOUT_MS / 2) failures += 1;
    failedAt = clock.now();
    for (const end of [...waiting]) end();
  }

  /** Runs a request, aborting it on timeout or failover. */
  async function withTimeout<Result>(
    ms: number,
    signal: AbortSignal | undefined,
    work: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const controller = new AbortController();
    const end = (): void => controller.abort(new Error(`no response within ${Math.round(ms)} ms`));
    const stopTimer = clock.after(ms, end);
    waiting.add(end);
    signal?.addEventListener('abort', end);
    if (signal?.aborted) end();
    try {
      return await work(controller.signal);
    } finally {
      stopTimer();
      waiting.delete(end);
      signal?.removeEventListener('abort', end);
    }
  }

  async function post(path: string, text: string, signal: AbortSignal): Promise<Dispatcher.ResponseData> {
    const url = `${endpoints[generation % endpoints.length]!}/v3/${path}`;
    const headers = {
      'content-type': 'application/json',
      ...(token === undefined ? {} : { authorization: token }),
      // Makes a member without a leader cancel the watch instead of hanging.
      'grpc-metadata-hasleader': 'true',
    };
    const response = await request(url, { method: 'POST', body: text, headers, dispatcher: agent, signal });
    if (response.statusCode === 200) return response;
    throw errorOf(await readBody(response), response.statusCode);
  }

  /** Sends to the current endpoint and fails over if it is unreachable. */
  async function attempt<Result>(
    send: () => Promise<Result>,
    signal: AbortSignal | undefined,
  ): Promise<Result> {
    const at = generation;
    try {
      return await (user === undefined ? send() : sendAuthenticated(user, send));
    } catch (error) {
      const isUnreachable = !(error instanceof QedError) || error.code === 'unreachable';
      if (isUnreachable && signal?.aborted !== true) failOver(at);
      if (error instanceof QedError) throw error;
      throw unreachableError(endpoints[at % endpoints.length]!, error);
    }
  }

  /** Reauthenticates on rejection: tokens expire after a few minutes and when etcd restarts. */
  async function sendAuthenticated<Result>(name: string, send: () => Promise<Result>): Promise<Result> {
    const before = token;
    try {
      token ??= await authenticate(name, password ?? '');
      return await send();
    } catch (error) {
      if (!hasCode(error, 'etcd-refused')) throw error;
      token = undefined;
      if (before === undefined) throw error;
    }
    return sendAuthenticated(name, send);
  }

  async function authenticate(name: string, secret: string): Promise<string> {
    const body = JSON.stringify({ name, password: secret });
    const response = await withTimeout(timeoutFor(0), undefined, async (signal) =>
      readBody(await post('auth/authenticate', body, signal)),
    );
    return authResponse.parse(decodeJson(response)).token;
  }

  function timeoutFor(length: number): number {
    const rounds = Math.floor(failures / endpoints.length);
    return TIMEOUT_MS * 2 ** Math.min(rounds, DOUBLINGS_MAX) + (1000 * length) / BYTES_A_SECOND;
  }

  async function checkEndpoint(endpoint: string): Promise<readonly string[]> {
    const controller = new AbortController();
    const end = (): void => controller.abort(new Error(`no response within ${HEALTH_MS} ms`));
    const stopTimer = clock.after(HEALTH_MS, end);
    try {
      const response = await request(`${endpoint}/health`, { dispatcher: agent, signal: controller.signal });
      await response.body.dump();
      if (response.statusCode === 200) return [];
      return [`etcd at ${endpoint} is unhealthy: /health returned status ${response.statusCode}`];
    } catch (error) {
      return [`etcd at ${endpoint} is unreachable: ${reasonOf(error)}`];
    } finally {
      stopTimer();
    }
  }

  const client: EtcdClient = {
    get generation() {
      return generation;
    },
    get lastContactAt() {
      return lastContactAt;
    },
    failOver,
    async call(path, body, schema, signal) {
      const text = JSON.stringify(body);
      const sentAt = clock.now();
      const exchange = async (ends: AbortSignal) => readBody(await post(path, text, ends));
      const response = await attempt(() => withTimeout(timeoutFor(text.length), signal, exchange), signal);
      // An etcd that responds this slowly needs the longer timeout for the next request too.
      if (clock.now() - sentAt < TIMEOUT_MS) failures = 0;
      lastContactAt = Math.max(lastContactAt, sentAt);
      return schema.parse(decodeJson(response));
    },
    txn: (body, signal) => client.call('kv/txn', body, txnResponse, signal),
    async *watch(create, signal) {
      const controller = new AbortController();
      const end = (): void => controller.abort(new Error('watch cancelled'));
      waiting.add(end);
      signal.addEventListener('abort', end);
      try {
        const text = JSON.stringify({ create_request: create });
        const response = await attempt(() => post('watch', text, controller.signal), signal);
        for await (const line of linesOf(response.body)) {
          const { result, error } = watchResponse.parse(JSON.parse(line));
          if (!result || result.canceled || result.compact_revision > 0)
            throw new QedError(
              'unreachable',
              `etcd watch ended: ${error?.message ?? result?.cancel_reason ?? ''}`,
            );
          if (result.events.length > 0) yield result.events.map(({ kv }) => kv);
        }
        throw new QedError('unreachable', 'etcd closed the watch');
      } catch (error) {
        throw error instanceof QedError ? error : new QedError('unreachable', 'etcd watch was interrupted');
      } finally {
        end();
        waiting.delete(end);
        signal.removeEventListener('abort', end);
      }
    },
    checkEndpoints: async () => (await Promise.all(endpoints.map(checkEndpoint))).flat(),
    close: () => agent.destroy(),
  };
  return client;
}

function unreachableError(endpoint: string, cause: unknown): QedError {
  return new QedError('unreachable', `cannot reach etcd at ${endpoint}: ${reasonOf(cause)}`, {
    hint: 'Check the health of etcd and --etcd-endpoints.',
    cause,
  });
}

function errorOf(body: Uint8Array, status: number): QedError {
  if (status === 400 && Buffer.from(body).toString().startsWith('CommonName'))
    return new QedError('etcd-refused', 'etcd rejected the client certificate: it has a common name', {
      hint: 'With authentication enabled in etcd, use a certificate without a common name, and --etcd-user.',
    });
  const parsed = errorResponse.safeParse(decodeJson(body));
  const { message, code } = parsed.data ?? { message: `HTTP status ${status}`, code: 0 };
  const reason = `etcd request failed: ${message}`;
  if (message.includes('space exceeded'))
    return new QedError('store-full', reason, {
      hint: 'Compact and defragment etcd, then clear its alarm: etcdctl compact, defrag, alarm disarm. Run it with --auto-compaction-retention.',
    });
  if (message.includes('too large'))
    return new QedError('etcd-refused', reason, {
      hint: 'Run etcd with --max-request-bytes=1572864, its default, or more.',
    });
  if (message.includes('authentication is not enabled'))
    return new QedError('etcd-refused', reason, { hint: 'Enable it in etcd, or remove --etcd-user.' });
  if (REJECTION_CODES.includes(code))
    return new QedError('etcd-refused', reason, {
      hint: 'Check --etcd-user, --etcd-password and the permissions of that user.',
    });
  const hint = 'Use etcd 3.4 or later with --enable-grpc-gateway.';
  return new QedError('unreachable', reason, status === 404 ? { hint } : {});
}

function readBody({ body }: Dispatcher.ResponseData): Promise<Uint8Array> {
  const tooLong = (): QedError => new QedError('server-failed', 'etcd response is too large');
  return readLimited(body, RESPONSE_BYTES_MAX, tooLong);
}

async function* linesOf(body: AsyncIterable<Buffer>): AsyncGenerator<string> {
  let parts: Buffer[] = [];
  let length = 0;
  for await (const chunk of body) {
    let rest = chunk;
    for (let end = rest.indexOf(NEWLINE); end >= 0; end = rest.indexOf(NEWLINE)) {
      yield Buffer.concat([...parts, rest.subarray(0, end)]).toString('utf8');
      rest = rest.subarray(end + 1);
      parts = [];
      length = 0;
    }
    length += rest.length;
    if (length > LINE_BYTES_MAX) throw new QedError('server-failed', 'etcd watch event is too large');
    if (rest.length > 0) parts.push(rest);
  }
}
