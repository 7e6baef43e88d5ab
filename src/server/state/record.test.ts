// Record encoding: round trips and validation of untrusted input.
import { seededRandom, type Random } from '../../../testutils/fixtures/random.ts';
import { payloadRequest, recordBytes, type TestRequest } from '../../../testutils/fixtures/records.ts';
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { concat } from '../../core/crypto/encoding.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { recordId } from './applied-records.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import {
  checkEvents,
  decodeRecord,
  encodeRecord,
  NONCE_BYTES,
  requestBytes,
  RECORD_HEADER_BYTES,
  type LogRecord,
  type AppendRequest,
} from './record.ts';
import { decodeEvents, encodeEvents } from './request-codec.ts';

const SEED = 7;
const origin = { since: 5, nonce: new Uint8Array(NONCE_BYTES).fill(9) };

function randomRequest(random: Random): AppendRequest {
  const events = Array.from({ length: 1 + random.below(4) }, () => random.bytes(random.below(40)));
  const labels = events.map(() => ['\ufeffa', 'é', '😀'].slice(random.below(4)));
  const tenants = events.map(() => random.pick([undefined, 'acme', 'münchen']));
  const sent = events.map((event) => random.pick([event, event, null, undefined]));
  const gateway = {
    range: random.below(5),
    offset: random.below(2 ** 32),
    owner: random.bytes(16),
    saltKey: random.bytes(32),
  };
  const ifAbsent = (events.length === 1 && random.chance(0.5)) || undefined;
  return payloadRequest(events, {
    ...random.pick([{ key: random.bytes(16), ifAbsent }, { gateway }, { ifAbsent }]),
    seed: random.bytes(16),
    writer: random.pick(['', 'local:default']),
    labels: random.chance(0.5) && labels.some(({ length }) => length > 0) ? labels : undefined,
    tenants: random.chance(0.5) && tenants.some(Boolean) ? tenants : undefined,
    events: random.chance(0.5) && sent.some((event) => event !== undefined) ? sent : undefined,
  });
}

function randomRecord(random: Random): LogRecord {
  const requests = Array.from({ length: 1 + random.below(4) }, () => randomRequest(random));
  return { time: random.below(2 ** 40), requests };
}

it(`round-trips with the predicted length, seed ${SEED}`, () => {
  const random = seededRandom(SEED);
  for (let i = 0; i < 60; i++) {
    const record = randomRecord(random);
    const { payload, front } = encodeRecord(record, origin);
    const length = record.requests.reduce((sum, one) => sum + requestBytes(one), RECORD_HEADER_BYTES);
    expect(payload).toHaveLength(length);
    const read = decodeRecord(payload);
    expect(read).toEqual({ since: 5, ...record, front });
    expect(() => checkEvents(read, nativeHash)).not.toThrow();
  }
});

it('predicts the same length for events that come from another thread', () => {
  const random = seededRandom(SEED);
  for (let i = 0; i < 60; i++) {
    const request = randomRequest(random);
    expect(requestBytes({ ...request, ...decodeEvents(encodeEvents(request)) })).toBe(requestBytes(request));
  }
});

it('rejects altered payloads even if the record id matches', () => {
  const random = seededRandom(SEED);
  let spoiled = 0;
  for (let i = 0; i < 400; i++) {
    const { payload, front } = encodeRecord(randomRecord(random), origin);
    const id = recordId(nativeHash, front);
    const altered = payload.slice();
    altered[random.below(altered.length)]! ^= 1 << random.below(8);
    const code = codeOf(() => {
      const read = decodeRecord(altered);
      checkEvents(read, nativeHash);
      if (recordId(nativeHash, read.front) === id) throw new Error('two records have one id');
    });
    if (code === 'record-malformed' || code === 'upgrade-required') spoiled += 1;
    else expect(code).toBe('accepted');
  }
  expect(spoiled).toBeGreaterThan(20);
});

it('rejects invalid lengths cheaply', () => {
  const random = seededRandom(SEED);
  for (let i = 0; i < 60; i++) {
    const { payload } = encodeRecord(randomRecord(random), origin);
    const cut = payload.slice(0, random.below(payload.length));
    expect(codeOf(() => decodeRecord(cut))).toBe('record-malformed');
    expect(codeOf(() => decodeRecord(concat(payload, Uint8Array.of(0))))).toBe('record-malformed');
  }
  const many = new Uint8Array(RECORD_HEADER_BYTES + 100_000).fill(255);
  many[0] = 5;
  many[RECORD_HEADER_BYTES] = KIND.client;
  many.fill(0, 1, RECORD_HEADER_BYTES - 2);
  expect(codeOf(() => decodeRecord(many))).toBe('record-malformed');
});

const eventDigests = new Uint8Array(32);
const erasure = payloadRequest(['{}'], {
  kind: KIND.erasure,
  scope: { covered: [3, 2 ** 40], referencedTime: 9 },
});

it('accepts a system event that is alone', () => {
  expect(decodeRecord(recordBytes({ time: 1, requests: [erasure] })).requests).toEqual([erasure]);
});

it.each<[string, TestRequest[]]>([
  ['a label twice', [{ eventDigests, labels: [['a', 'a']] }]],
  ['sixteen labels on one event', [{ eventDigests, labels: [Array.from({ length: 16 }, (_, i) => `${i}`)] }]],
  ['a gateway label, even for an unclaimed range', [{ eventDigests, labels: [['gateway:1']] }]],
  ['a gateway suffix in the writer', [{ eventDigests, writer: 'app@gateway:1' }]],
  ['a surrogate pair split over two labels', [{ eventDigests, labels: [['\ud83d', '\ude00']] }]],
  ['an invalid tenant name', [{ eventDigests, tenants: ['a\n'] }]],
  ['more than 10,000 events', [{ eventDigests: new Uint8Array(32 * 10_000) }, { eventDigests }]],
  ['a system event that is not alone', [{ eventDigests }, erasure]],
  ['a system event without its payload', [{ ...erasure, events: [null] }]],
])('is rejected with %s', (_, requests) => {
  expect(codeOf(() => decodeRecord(recordBytes({ time: 1, requests })))).toBe('record-malformed');
});
