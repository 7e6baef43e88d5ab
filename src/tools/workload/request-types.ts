// Request generators and response checks for each workload type.
//
// Events are random so that the trees grow realistically. Bodies are allocated once and mutated in
// place.
import { randomFillSync } from 'node:crypto';
import { fieldOf } from '../../base/json.ts';
import {
  checkAppendResponse,
  parseAppendResponse,
  type SentEvent,
} from '../../protocol/proofs/receipt-verify.ts';
import { IDEMPOTENCY_KEY_BYTES } from '../../client/session.ts';
import {
  verifyIncremental,
  verifyMembership,
  verifySignedSnapshot,
  type Primitives,
  type Trust,
} from '../../protocol/proofs/verify.ts';
import { type Snapshot } from '../../protocol/proofs/proof.ts';
import { type Client } from '../../client/client.ts';
import { encodeHex, encodeUtf8 } from '../../crypto/encoding.ts';
import { type RawRequest } from './connection.ts';

export const KINDS = ['add', 'bulk', 'digests', 'membership', 'incremental', 'mixed'] as const;
export type Kind = (typeof KINDS)[number];

export interface WorkloadRequest extends RawRequest {
  /** How many events it adds. */
  readonly events: number;
  /** Throws if the response fails verification. Undefined without a trusted vkey. */
  readonly check?: ((json: unknown) => void) | undefined;
}

/** Makes the next request of one connection. The body is valid only until the next call. */
export type RequestGenerator = (isSampled: boolean) => WorkloadRequest;

export interface KindOptions {
  readonly client: Client;
  readonly trust: Trust | undefined;
  readonly primitives: Primitives;
  readonly apiKey: string | undefined;
  /** Events in a bulk. */
  readonly batch: number;
  /** Labels of each event in a bulk. */
  readonly labels: number;
  readonly eventBytes: number;
  /** Number of events to add before a read workload. */
  readonly preload: number;
}

const DIGEST_BYTES = 32;
const PRELOAD_CHUNK = 5_000;

/** Preloads events if needed and returns a factory of per-connection request generators. */
export async function prepare(kind: Kind, options: KindOptions): Promise<() => RequestGenerator> {
  const hasReads = kind === 'membership' || kind === 'incremental' || kind === 'mixed';
  const known = hasReads ? await preload(options) : { digests: new Uint8Array(0), snapshots: [] };
  const makers: Record<Exclude<Kind, 'mixed'>, () => RequestGenerator> = {
    add: () => addRequests(options),
    bulk: () => bulkRequests(options),
    digests: () => digestRequests(options),
    membership: () => membershipRequests(options, known.digests),
    incremental: () => incrementalRequests(options, known.snapshots),
  };
  if (kind !== 'mixed') return makers[kind];
  return () => mixed(makers);
}

/** Per ten requests: six adds, one bulk add, two membership proofs and one incremental proof. */
function mixed(makers: Record<Exclude<Kind, 'mixed'>, () => RequestGenerator>): RequestGenerator {
  const [add, bulk, membership, incremental] = [
    makers.add(),
    makers.bulk(),
    makers.membership(),
    makers.incremental(),
  ];
  const turns = [add, add, membership, add, incremental, add, membership, add, bulk, add];
  let turn = randomBelow(turns.length);
  return (isSampled) => {
    turn = (turn + 1) % turns.length;
    return turns[turn]!(isSampled);
  };
}

interface Known {
  /** 32 bytes each. */
  readonly digests: Uint8Array;
  readonly snapshots: readonly Snapshot[];
}

async function preload({ client, preload: count }: KindOptions): Promise<Known> {
  const digests = randomFillSync(new Uint8Array(count * DIGEST_BYTES));
  const snapshots: Snapshot[] = [];
  for (let from = 0; from < count; from += PRELOAD_CHUNK) {
    const chunk = Array.from({ length: Math.min(PRELOAD_CHUNK, count - from) }, (_, i) =>
      digests.subarray((from + i) * DIGEST_BYTES, (from + i + 1) * DIGEST_BYTES),
    );
    snapshots.push((await client.addDigests(chunk)).signedSnapshot.snapshot);
  }
  return { digests, snapshots };
}

/** An event is a text that begins with random hex digits. */
function addRequests(options: KindOptions): RequestGenerator {
  const body = encodeUtf8('x'.repeat(options.eventBytes));
  const headers = headersFor('application/octet-stream', options);
  const sent = () => [{ payloadDigest: options.primitives.hash.digest(body) }];
  return (isSampled) => {
    writeRandomHex(body, 0, Math.min(body.length, RANDOM_DIGITS));
    return withReceiptCheck({ path: '/events', headers, body, events: 1 }, isSampled, sent, options);
  };
}

function bulkRequests(options: KindOptions): RequestGenerator {
  const event = 'x'.repeat(options.eventBytes);
  // Models many users and few actions. Items have equal length, so event offsets are fixed.
  const labels = Array.from({ length: options.batch }, (_, i) =>
    Array.from({ length: options.labels }, (_, label) => {
      const values = label % 2 === 0 ? 1000 : 10;
      return `label ${10 + label}: ${1000 + (i % values)}`;
    }),
  );
  const items = labels.map((names) => JSON.stringify(names.length > 0 ? { event, labels: names } : event));
  const body = encodeUtf8(`{"events":[${items.join()}]}`);
  const headers = headersFor('application/json', options);
  const [first, step] = [body.indexOf(0x78), items[0]!.length + 1];
  const sent = () =>
    labels.map((names, i) => {
      const payload = body.subarray(first + i * step, first + i * step + options.eventBytes);
      return { payloadDigest: options.primitives.hash.digest(payload), labels: names };
    });
  return (isSampled) => {
    // The events count up from a random number, which is cheaper than a random number for each.
    const start = randomBelow(2 ** 47);
    for (let i = 0; i < options.batch; i++) {
      writeHex(body, first + i * step, Math.min(options.eventBytes, RANDOM_DIGITS), start + i);
    }
    const request = { path: '/events/bulk', headers, body, events: options.batch };
    return withReceiptCheck(request, isSampled, sent, options);
  };
}

function digestRequests(options: KindOptions): RequestGenerator {
  const body = new Uint8Array(options.batch * DIGEST_BYTES);
  const headers = headersFor('application/octet-stream', options);
  const sent = () =>
    Array.from({ length: options.batch }, (_, i) => ({
      payloadDigest: body.subarray(i * DIGEST_BYTES, (i + 1) * DIGEST_BYTES),
    }));
  return (isSampled) => {
    randomFillSync(body);
    const request = { path: '/events/bulk/digests', headers, body, events: options.batch };
    return withReceiptCheck(request, isSampled, sent, options);
  };
}

/** One in ten requests is for an event that is not in the log. */
function membershipRequests(options: KindOptions, digests: Uint8Array): RequestGenerator {
  const headers = headersFor('application/json', options);
  const { trust, primitives } = options;
  const absentDigest = new Uint8Array(DIGEST_BYTES);
  return () => {
    const at = randomBelow(digests.length / DIGEST_BYTES) * DIGEST_BYTES;
    const isThere = randomBelow(10) > 0;
    const eventDigest = isThere
      ? digests.subarray(at, at + DIGEST_BYTES)
      : randomFillSync(absentDigest).slice();
    const body = Buffer.from(`{"eventDigest":"${Buffer.from(eventDigest).toString('hex')}"}`);
    const check =
      trust &&
      ((json: unknown): void => {
        const { exists } = verifyMembership(json, { eventDigest }, trust, primitives);
        if (exists !== isThere) throw new Error(`the log returned exists: ${exists}, expected ${isThere}`);
      });
    return { path: '/proofs/membership', headers, body, events: 0, check };
  };
}

function incrementalRequests(options: KindOptions, snapshots: readonly Snapshot[]): RequestGenerator {
  const headers = headersFor('application/json', options);
  const { trust, primitives } = options;
  return () => {
    const [a, b] = [randomBelow(snapshots.length), randomBelow(snapshots.length)];
    const [start, end] = [snapshots[Math.min(a, b)]!, snapshots[Math.max(a, b)]!];
    const body = Buffer.from(`{"start":${start.version},"end":${end.version}}`);
    const check = trust && ((json: unknown): void => verifyIncremental(json, { start, end }, primitives));
    return { path: '/proofs/incremental', headers, body, events: 0, check };
  };
}

/** A sampled append has an idempotency key, which ties its receipt to this request. */
function withReceiptCheck(
  request: Omit<WorkloadRequest, 'check'>,
  isSampled: boolean,
  sent: () => readonly Pick<SentEvent, 'payloadDigest' | 'labels'>[],
  { trust, primitives }: KindOptions,
): WorkloadRequest {
  if (!isSampled || trust === undefined) return request;
  const idempotencyKey = randomFillSync(new Uint8Array(IDEMPOTENCY_KEY_BYTES));
  const check = (json: unknown): void => {
    verifySignedSnapshot(fieldOf(json, 'signedSnapshot'), trust, primitives);
    // Only inclusion is checked: the log may store only digests.
    const events = sent().map((event) => ({ ...event, isPayloadSent: false }));
    const query = { events, idempotencyKey, now: Date.now() };
    checkAppendResponse(parseAppendResponse(json), query, primitives.hash);
  };
  return { ...request, headers: [...request.headers, 'idempotency-key', encodeHex(idempotencyKey)], check };
}

function headersFor(type: string, { apiKey }: KindOptions): readonly string[] {
  return ['content-type', type, ...(apiKey === undefined ? [] : ['api-key', apiKey])];
}

// 12 hex digits are 48 bits, which a number in JavaScript holds exactly.
const RANDOM_DIGITS = 12;
const HEX = encodeUtf8('0123456789abcdef');

function writeRandomHex(body: Uint8Array, at: number, digits: number): void {
  writeHex(body, at, digits, randomBelow(2 ** 48));
}

function writeHex(body: Uint8Array, at: number, digits: number, value: number): void {
  let left = value;
  for (let i = digits - 1; i >= 0; i--) {
    body[at + i] = HEX[left % 16]!;
    left = Math.floor(left / 16);
  }
}

/** Nothing here is secret, so a cheap source of random numbers is enough. */
function randomBelow(below: number): number {
  return Math.floor(Math.random() * below);
}
