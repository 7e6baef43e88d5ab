// A proposer does not decode its own record, and must still treat it exactly as its followers do.
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { seededRandom, testSeed, type Random } from '../../../../testutils/fixtures/random.ts';
import { requestOf } from '../../../../testutils/fixtures/records.ts';
import { seedCount } from '../../../../testutils/fixtures/seeds.ts';
import { append, openState, secretRequest, START } from '../../../../testutils/fixtures/test-state.ts';
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { TABLES } from '../../administration/tables.ts';
import { readAll, type ReadEvent } from '../../ingest/http/append-bodies.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { openStateMachine } from '../../state/open-state-machine.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { checkEvents, decodeOwnRecord, decodeRecord, encodeRecord, NONCE_BYTES } from '../../state/record.ts';
import { type AppendRequest } from '../../state/request.ts';
import { memoryDisk, openMemoryStore } from '../../storage/memory.ts';

const SEED = testSeed();
const LABELS = ['a', 'b', '\ufeffc', 'é', '😀', 'x'.repeat(256)];
const INVALID_LABELS = ['', 'qed:a', 'gateway:1', '\ud83d', 'é'.repeat(129)];

function randomEvent(random: Random): ReadEvent {
  const labels = LABELS.filter(() => random.chance(0.3));
  return {
    event: random.pick([
      '',
      `é${random.below(99)}`,
      random.bytes(random.below(200)),
      { eventDigest: random.bytes(32) },
    ]),
    labels: random.chance(0.02) ? [...labels, random.pick([...INVALID_LABELS, ...LABELS])] : labels,
    tenant: random.pick([undefined, undefined, 'acme', 'münchen']),
  };
}

/** What a defect between the parser and the proposer could do to a request. */
const CHANGES: readonly ((request: AppendRequest, random: Random) => Partial<AppendRequest>)[] = [
  ({ eventDigests }) => ({ eventDigests: eventDigests.map((byte) => byte ^ 1) }),
  ({ events }) => ({ events: events?.map((event) => event && encodeUtf8('other')) }),
  ({ events }) => ({ events: events?.map((event) => event && null) }),
  ({ labels }, random) => ({ labels: labels?.map(() => [random.pick(INVALID_LABELS)]) }),
  ({ tenants }, random) => ({ tenants: tenants?.map(() => random.pick(['other', '', 'a\n', '\ud83d'])) }),
  ({ tenants }) => ({ tenants: tenants?.slice(1) }),
  () => ({ writer: 'app@gateway:1' }),
  () => ({ key: new Uint8Array(16) }),
  () => ({ seed: new Uint8Array(3) }),
  () => ({ kind: KIND.erasure }),
  () => ({ readAtSize: 1 }),
  () => ({ scope: { covered: [0], referencedTime: 0 } }),
  (_, random) => ({
    gateway: { range: 1, offset: 0, owner: random.bytes(4), saltKey: random.bytes(random.pick([32, 31])) },
  }),
];

function randomRequest(random: Random): AppendRequest {
  const events = Array.from({ length: 1 + random.below(5) }, () => randomEvent(random));
  const parse = () => readAll(events.length, (at) => events[at]!);
  if (codeOf(parse) === 'bad-request') return randomRequest(random);
  const request = requestOf({
    ...parse(),
    key: random.pick([undefined, random.bytes(16), new Uint8Array(16).fill(1)]),
    seed: random.bytes(16),
    writer: random.pick(['', 'app']),
  });
  return random.chance(0.25) ? { ...request, ...random.pick(CHANGES)(request, random) } : request;
}

const randomRecord = (random: Random) => ({
  time: START,
  requests: Array.from({ length: 1 + random.below(3) }, () => randomRequest(random)),
});

it(`skips decoding only if followers decode and accept the same record, seed ${SEED}`, () => {
  const random = seededRandom(SEED);
  const origin = { since: 3, nonce: random.bytes(NONCE_BYTES) };
  const rounds = seedCount(400);
  let skipped = 0;
  for (let round = 0; round < rounds; round++) {
    const record = randomRecord(random);
    const encoded = encodeRecord(record, origin);
    const own = decodeOwnRecord(record, origin, encoded);
    if (!own) continue;
    skipped += 1;
    const decoded = decodeRecord(encoded.payload);
    checkEvents(decoded, nativeHash);
    expect(own).toEqual(decoded);
  }
  expect(skipped).toBeGreaterThan(rounds / 3);
});

it('does not skip decoding if valid requests make too large a record', () => {
  const read = (count: number) => requestOf(readAll(count, () => ({ event: 'a' })));
  const record = { time: START, requests: [read(10_000), read(1)] };
  const origin = { since: 0, nonce: new Uint8Array(NONCE_BYTES) };
  expect(decodeOwnRecord(record, origin, encodeRecord(record, origin))).toBeUndefined();
});

it(`reaches the state of a follower, whatever is proposed, seed ${SEED}`, async () => {
  const random = seededRandom(SEED);
  const proposer = await openState();
  const follower = await openState();
  const propose = (record = randomRecord(random)) =>
    proposer.encode(record, random.bytes(NONCE_BYTES)).payload;
  let payload = propose({ time: START, requests: [secretRequest] });
  for (let index = 1; index <= seedCount(80); index++) {
    if (random.chance(0.5)) proposer.prepare(payload);
    // Damage in transit, and a record that is overtaken by the next.
    const copy = random.chance(0.1) ? payload.with(-1, payload.at(-1)! ^ 1) : payload.slice();
    if (random.chance(0.1)) propose();
    const apply = (log: typeof proposer) => log.applyAll([{ index, payload: copy }]).catch(String);
    expect(await apply(proposer)).toBe(await apply(follower));
    expect(proposer.count).toBe(follower.count);
    expect(proposer.stateDigest(proposer.count)).toEqual(follower.stateDigest(follower.count));
    if (random.chance(0.9)) payload = propose();
  }
  const versions = versionsFrom(0, follower.balloon.size);
  expect(await proposer.payloads.read(versions)).toEqual(await follower.payloads.read(versions));
});

it('hashes the payloads of a record on followers only', async () => {
  const event = 'a payload of a recognisable length';
  let hashed = 0;
  function digestTo(data: Uint8Array, out: Uint8Array, at: number): void {
    if (data.length === event.length) hashed += 1;
    nativeHash.digestTo(data, out, at);
  }
  const hash = { ...nativeHash, digestTo };
  const log = await openStateMachine({ tables: TABLES, store: openMemoryStore(memoryDisk()), hash });
  const request = requestOf(readAll(1, () => ({ event })));
  const { payload } = log.encode({ time: START, requests: [request] }, new Uint8Array(NONCE_BYTES));
  await log.applyAll([{ index: 1, payload }]);
  expect([log.balloon.size, hashed]).toEqual([1, 0]);
  await append(log, request);
  expect([log.balloon.size, hashed]).toEqual([2, 1]);
});
