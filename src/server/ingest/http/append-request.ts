// Reads the events and the idempotency key of an append request, for nodes and gateways.
import { type FastifyRequest } from 'fastify';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { QedError } from '../../../core/base/errors.ts';
import { affordableThreads, createPool, poolSize, startWorker } from '../../../core/base/workers.ts';
import { decodeEvents } from '../../state/request-codec.ts';
import { markChecked } from '../../state/request.ts';
import { JSON_TYPE, NDJSON, OCTETS } from '../../http-toolkit/create-server.ts';
import { bytesOf, checkMedia, parseJson } from '../../http-toolkit/request-body.ts';
import { APPEND_TENANT_HINT } from '../../http-toolkit/validation.ts';
import { idempotencyKeyFromText } from '../../../core/protocol/salt.ts';
import {
  emptyEvent,
  EVENT_LIMITS,
  readBulkBody,
  readDigests,
  readEvent,
  type BulkBody,
  type Events,
  type ParsedBulk,
  type ReadEvent,
} from './append-bodies.ts';

export const KEY_HEADER = 'idempotency-key';
const KEY_TEXT_BYTES_MAX = 200;
/** Below this size, the trip to another thread only adds latency. */
const POOLED_BYTES_MIN = 64 * 1024;

/** What a thread takes for the largest bodies. */
const PARSER_BYTES = 80 * 1024 * 1024;

/** Two threads parse faster than one node can append. */
const parsers = createPool<BulkBody, ParsedBulk>(
  () => affordableThreads(poolSize(2), PARSER_BYTES),
  () => startWorker('parsing-thread', import.meta.url, { resourceLimits: { maxYoungGenerationSizeMb: 12 } }),
);

export function eventOf(request: FastifyRequest, readJson = readEvent): ReadEvent {
  rejectRequestTenant(request);
  checkMedia(request.mediaType, [JSON_TYPE, OCTETS]);
  const event = bytesOf(request.body);
  if (request.mediaType === JSON_TYPE) return readJson(parseJson(event, EVENT_LIMITS));
  if (event.length > 0) return { event };
  throw emptyEvent('the body is empty');
}

export function bulkBodyOf(request: FastifyRequest): BulkBody {
  rejectRequestTenant(request);
  checkMedia(request.mediaType, [JSON_TYPE, NDJSON]);
  return { bytes: bytesOf(request.body), isNdjson: request.mediaType === NDJSON };
}

/** Parses a large body in another thread. */
export async function bulkOf(request: FastifyRequest): Promise<Events> {
  const body = bulkBodyOf(request);
  if (body.bytes.length < POOLED_BYTES_MIN) return readBulkBody(body);
  const parsed = await parsers(body, body.bytes.length);
  if (!parsed) return request.server.turns.step(request, () => readBulkBody(body));
  if ('encoded' in parsed) return markChecked(decodeEvents(parsed.encoded));
  const { code, message, hint } = parsed.refusal;
  throw new QedError(code, message, { hint });
}

export function digestsOf(request: FastifyRequest): Events {
  rejectRequestTenant(request);
  checkMedia(request.mediaType, [OCTETS]);
  return readDigests(bytesOf(request.body));
}

export function requestKey(request: FastifyRequest): Uint8Array | undefined {
  const text = request.headers[KEY_HEADER];
  if (text === undefined) return undefined;
  // Node decodes headers as latin1.
  return keyOf(typeof text === 'string' ? Buffer.from(text, 'latin1') : new Uint8Array(0));
}

/** A key of 32 hex digits is decoded; any other key is hashed. */
export function keyOf(bytes: Uint8Array): Uint8Array {
  if (bytes.length === 0 || bytes.length > KEY_TEXT_BYTES_MAX)
    throw new QedError('bad-request', `an idempotency key must have 1 to ${KEY_TEXT_BYTES_MAX} bytes`);
  const key = idempotencyKeyFromText(nativeHash, bytes);
  if (key.some((byte) => byte !== 0)) return key;
  throw new QedError('bad-request', 'an idempotency key must not be all zeros');
}

/** Ignoring the tenant would log the events unblinded, and readable by the default tenant. */
export function rejectRequestTenant(request: FastifyRequest): void {
  if (request.headers['qed-tenant'] === undefined) return;
  throw new QedError('bad-request', 'this route does not support the header Qed-Tenant', {
    hint: APPEND_TENANT_HINT,
  });
}
