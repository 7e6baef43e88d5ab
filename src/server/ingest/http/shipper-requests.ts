// Shared by /ingest and /v1/logs: tenants, decompression, appending in parts and error statuses.
import { type FastifyReply, type FastifyRequest } from 'fastify';
import { randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { errorTable, hasCode, QedError, reasonOf } from '../../../core/base/errors.ts';
import { gunzip } from './gunzip.ts';
import { fieldOf } from '../../../core/base/json.ts';
import { BODY_COPIES, memoryBudget } from '../../../core/base/memory/budget.ts';
import { concat, encodeHex, encodeU64, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../core/crypto/hash.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { bodyBytesOf, createBodyMemoryLimit } from '../../http-toolkit/body-memory-limit.ts';
import { ownerOf } from '../../http-toolkit/owner.ts';
import { FairPool, RANK, type Owner } from '../../http-toolkit/connections/fair-pool.ts';
import { REAUTHORIZE_AFTER_MS, toPublicError, type App } from '../../http-toolkit/create-server.ts';
import { bindEvents, tenantFor } from '../../http-toolkit/tenant-access.ts';
import { BATCH_EVENTS_MAX } from '../../../core/protocol/limits.ts';
import { checkTenantName } from '../../../core/protocol/tenant.ts';
import { REQUEST_KEY_BYTES } from '../../state/request.ts';
import { readAll, type Events } from './append-bodies.ts';
import { requestKey } from './append-request.ts';
import { TURN_MS, type Turns } from '../../http-toolkit/turns.ts';

/** Also applies after decompression. Collectors send batches of 8,192 records by default. */
export const SHIPPED_BYTES_MAX = 16 * 1024 * 1024;
/** Leaves space in a record for the digests and tenant names of a full batch. */
const PART_BYTES_MAX = 2 * 1024 * 1024;
export const FAILED_REQUESTS_MAX = 1024;
const KEY_PREFIX = encodeUtf8('qed ingest v1\0');

/** Appends one part of a request. Also resolves if it was already appended. */
export type AddPart = (key: Uint8Array, events: Events, request: FastifyRequest) => Promise<unknown>;

/** From `?tenant=` or Qed-Tenant. Ignoring either would log the events in the default tenant. */
function requestedTenant({ headers, query, url }: FastifyRequest): string | undefined {
  // The query parser keeps invalid escapes, which would name another tenant.
  if (percentDecode(/[?&]tenant=([^&]*)/.exec(url)?.[1] ?? '') === undefined)
    throw new QedError('bad-request', '?tenant= must be percent-encoded UTF-8');
  const inHeader = readTenantHeader(headers['qed-tenant']);
  const name = fieldOf(query, 'tenant') ?? inHeader;
  if (name === undefined) return undefined;
  if (typeof name !== 'string' || name !== (inHeader ?? name))
    throw new QedError('bad-request', 'the request names more than one tenant');
  checkTenantName(name);
  return name;
}

function readTenantHeader(header: string | string[] | undefined): string | undefined {
  if (header === undefined) return undefined;
  // A comma would be indistinguishable from a repeated header.
  const name = typeof header === 'string' && !/[^ -~]|,/.test(header) ? percentDecode(header) : undefined;
  if (name === undefined) throw new QedError('bad-request', 'Qed-Tenant must be one percent-encoded name');
  return name;
}

function percentDecode(text: string): string | undefined {
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined;
  }
}

type Payload = string | Uint8Array;

interface ParsedBody {
  readonly body: Uint8Array;
  /** With the body, it determines the records. */
  readonly format: string | undefined;
  /** Called in the request's turn. An undefined item is no record, but lets other work run. */
  readonly decode: () => Iterable<Payload | undefined>;
}

/** Resolves to the number of records. */
export type AppendRecords = (request: FastifyRequest, parsed: ParsedBody) => Promise<number>;

/**
 * Only an idempotency key identifies a retry. The body does not: two occurrences of an event within
 * the resolution of the sender's clock produce identical requests.
 */
export function createAppendRecords(add: AddPart, turns: Turns): AppendRecords {
  const withRandomId = createRandomIds();
  return async (request, { body, format, decode }) => {
    const { credential } = request;
    const tenant = tenantFor(credential, requestedTenant(request));
    const key = requestKey(request);
    const append = (id: Uint8Array) => addInParts({ add, turns, id, request, tenant }, partsOf(decode));
    const fingerprint = () =>
      JSON.stringify([credential.name, tenant, format, encodeHex(nativeDigest(body))]);
    // A gateway's spool does not scope keys by credential.
    if (key) return append(nativeDigest(concat(key, encodeUtf8(credential.name))));
    return withRandomId(ownerOf(credential), body.length, fingerprint, append);
  };
}

/**
 * Assigns ids to requests without an idempotency key. The id of a failed request passes to one
 * identical request; otherwise, under a rate limit, retries would append the first part forever.
 * An id succeeds at most once, so every acknowledged request has its own events.
 * When too many have failed, the tenant or key with the most loses its oldest id.
 */
function createRandomIds() {
  const failed = new Set<FailedRequest>();
  const pool = new FairPool<FailedRequest>(FAILED_REQUESTS_MAX);
  return async (
    owner: Owner,
    bytes: number,
    fingerprintOf: () => string,
    append: (id: Uint8Array) => Promise<number>,
  ): Promise<number> => {
    // Comparing lengths first avoids hashing most bodies.
    const candidates = [...failed].filter((one) => one.bytes === bytes);
    const fingerprint = candidates.length > 0 ? fingerprintOf() : undefined;
    const earlier = candidates.find((one) => one.fingerprint === fingerprint);
    if (earlier) {
      failed.delete(earlier);
      pool.delete(earlier);
    }
    const id = earlier?.id ?? randomBytes(DIGEST_BYTES);
    try {
      return await append(id);
    } catch (error) {
      const request = { bytes, fingerprint: fingerprint ?? fingerprintOf(), id };
      failed.add(request);
      const evicted = pool.add(request, owner, RANK.idle);
      if (evicted) failed.delete(evicted);
      throw error;
    }
  };
}

interface FailedRequest {
  readonly bytes: number;
  readonly fingerprint: string;
  readonly id: Uint8Array;
}

interface Shipment {
  readonly add: AddPart;
  readonly turns: Turns;
  /** A retry with the same id and tenant appends only the missing parts. */
  readonly id: Uint8Array;
  readonly request: FastifyRequest;
  readonly tenant: string | undefined;
}

/** Appends in order, and stops at the first error. Returns the number of records. */
async function addInParts({ add, turns, id, request, tenant }: Shipment, parts: Parts): Promise<number> {
  const { credential } = request;
  const startedAt = performance.now();
  let number = 0;
  let accepted = 0;

  const nextKey = () => nativeDigest(concat(KEY_PREFIX, encodeU64(number++), id, encodeUtf8(tenant ?? '')));

  /** Only the log knows how many labels a part has, so one with too many is split afterwards. */
  async function addPart(part: readonly Payload[], key: Uint8Array): Promise<void> {
    if (part.length === 0) return;
    // A request can take seconds, and must not outlast its key.
    if (accepted > 0 || performance.now() - startedAt >= REAUTHORIZE_AFTER_MS) await request.reauthorize();
    const eventAt = (at: number) => ({ event: part[at]!, tenant });
    const read = () => bindEvents(credential, readAll(part.length, eventAt));
    try {
      await turns.step(request, () => add(key.slice(0, REQUEST_KEY_BYTES), read(), request));
      accepted += part.length;
    } catch (error) {
      if (part.length === 1 || !hasCode(error, 'batch-too-large')) throw error;
      const middle = part.length >> 1;
      for (const [i, half] of [part.slice(0, middle), part.slice(middle)].entries())
        await addPart(half, nativeDigest(concat(key, Uint8Array.of(i))));
    }
  }

  try {
    // A decoded body can be many times larger. Its last part counts against the append queue
    // instead, so that concurrent requests still share a commit.
    const last = await turns.exclusive(request, async () => {
      for (;;) {
        const { done, value: part } = await turns.step(request, () => parts.next());
        if (done) return part;
        if (part) await addPart(part, nextKey());
      }
    });
    await addPart(last, nextKey());
    return accepted;
  } catch (cause) {
    if (accepted === 0 || !(cause instanceof QedError)) throw cause;
    // Without the hint, which may claim that the request appended nothing.
    const message = `the first ${accepted} records were accepted; for the rest: ${cause.message}`;
    throw new QedError(cause.code, message, { cause, retryAfterSeconds: cause.retryAfterSeconds });
  }
}

/** Yields each full part, or undefined when its turn is over. Returns the last part. */
type Parts = Generator<Payload[] | undefined, Payload[]>;

function* partsOf(decode: ParsedBody['decode']): Parts {
  let part: Payload[] = [];
  let partBytes = 0;
  let resumedAt = performance.now();
  for (const payload of decode()) {
    if (payload !== undefined) {
      const bytes = Buffer.byteLength(payload);
      if (part.length === BATCH_EVENTS_MAX || partBytes + bytes > PART_BYTES_MAX) {
        yield part;
        part = [];
        partBytes = 0;
        resumedAt = performance.now();
      }
      part.push(payload);
      partBytes += bytes;
    }
    if (performance.now() - resumedAt < TURN_MS) continue;
    yield;
    resumedAt = performance.now();
  }
  return part;
}

export function acceptGzip(app: App): void {
  const unpacked = createBodyMemoryLimit(memoryBudget().bodies, BODY_COPIES);
  app.addHook('preParsing', (request, reply, body, done) => {
    const encoding = request.headers['content-encoding']?.toLowerCase() ?? 'identity';
    const encodedBytes = bodyBytesOf(request.raw);
    if (encoding === 'identity' || encodedBytes === 0) done(null, body);
    else if (encoding === 'gzip') {
      const { credential } = request;
      unpacked.check(0, credential);
      const plain = unpacked.reserveStreaming(Readable.from(unpack(gunzip(body))), reply.raw, credential);
      // Fastify compares this with Content-Length.
      done(null, Object.assign(plain, { receivedEncodedLength: encodedBytes ?? 0 }));
    } else done(new QedError('media-unsupported', 'the body is neither gzip nor plain'));
  });
}

/** Fastify's limit rejects the request, but does not stop the decompression. */
async function* unpack(plain: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let bytes = 0;
  try {
    for await (const chunk of plain) {
      bytes += chunk.length;
      if (bytes > SHIPPED_BYTES_MAX)
        throw new QedError('body-too-large', `the decompressed body exceeds ${SHIPPED_BYTES_MAX} bytes`);
      yield chunk;
    }
  } catch (cause) {
    if (cause instanceof QedError) throw cause;
    throw new QedError('bad-request', `the body is not gzip: ${reasonOf(cause)}`, { cause });
  }
}

/**
 * Sets the status and returns the error to send. Shippers drop records on a non-retryable status,
 * so only client errors get one.
 */
export function setErrorStatus(thrown: unknown, request: FastifyRequest, reply: FastifyReply): QedError {
  const error = toPublicError(thrown, request);
  const { code, kind, retryAfterSeconds = 1 } = error;
  const isFinal = kind === 'caller';
  reply.code(isFinal || code === 'rate-limited' ? errorTable[code].status : 503);
  if (!isFinal) reply.header('retry-after', String(retryAfterSeconds));
  if (code === 'unauthorized') reply.header('www-authenticate', 'Bearer, Basic realm="qed"');
  return error;
}
