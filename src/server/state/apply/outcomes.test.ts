// Records with mixed outcomes: when they are applied, and on a node that has caught up past them.
import { Readable } from 'node:stream';
import { seededRandom, type Random } from '../../../../testutils/fixtures/random.ts';
import { idOf, payloadRequest, recordBytes } from '../../../../testutils/fixtures/records.ts';
import { seedList } from '../../../../testutils/fixtures/seeds.ts';
import {
  append,
  exportBatches,
  openState,
  saltedRequest,
  secretRequest,
  START,
} from '../../../../testutils/fixtures/test-state.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { tableWrites } from '../applied-records.ts';
import { decodeRecord } from '../record.ts';
import { randomSeed, type AppendRequest, type Outcome } from '../request.ts';
import { type StateMachine } from '../state-machine.ts';

const GATEWAY = { range: 1, owner: new Uint8Array(16).fill(1), saltKey: new Uint8Array(32) };

interface Sent {
  readonly texts: readonly string[];
  readonly tenant?: string | undefined;
  readonly key?: number | undefined;
  readonly ifAbsent?: true;
  /** Set for a gateway's request. */
  readonly offset?: number;
}

function requestOf({ texts, tenant, key, ifAbsent, offset }: Sent): AppendRequest {
  return payloadRequest(texts, {
    seed: randomSeed(),
    tenants: texts.map(() => tenant),
    key: key === undefined ? undefined : new Uint8Array(16).fill(key),
    gateway: offset === undefined ? undefined : { ...GATEWAY, offset },
    ifAbsent,
  });
}

/** Decides one request at a time, without records, digests or trees. */
class Model {
  readonly #events = new Set<string>();
  readonly #contentByKey = new Map<number, string>();
  offset = 0;

  apply({ texts, tenant, key, ifAbsent, offset }: Sent): Outcome['kind'] {
    const events = texts.map((text) => `${tenant}/${text}`);
    if (offset !== undefined && offset !== this.offset) return 'conflict';
    if (key && this.#contentByKey.has(key))
      return this.#contentByKey.get(key) === events.join() ? 'repeated' : 'conflict';
    if (ifAbsent && this.#events.has(events[0]!)) return 'present';
    if (key) this.#contentByKey.set(key, events.join());
    if (offset !== undefined) this.offset += events.length;
    for (const event of events) this.#events.add(event);
    return 'logged';
  }
}

/** Events and keys repeat within a record, and in the next ones. */
function randomSent(random: Random, record: number, offset: number): Sent {
  const recent = (): number => 1 + record + random.below(3);
  const text = (): string => `event ${recent()}`;
  const tenant = random.pick([undefined, 'acme']);
  const key = random.pick([undefined, recent()]);
  if (random.chance(0.5)) return { texts: [text()], tenant, key, ifAbsent: true };
  const texts = Array.from({ length: 1 + random.below(2) }, text);
  return random.chance(0.5) ? { texts, tenant, key } : { texts, tenant, offset: offset + random.below(2) };
}

async function openLog(): Promise<StateMachine> {
  const log = await openState();
  await append(log, secretRequest);
  await append(
    log,
    saltedRequest('gateway-claim', { range: 1, owner: encodeHex(GATEWAY.owner), offset: 0, follows: null }),
  );
  return log;
}

async function apply(log: StateMachine, sent: readonly Sent[], time = START) {
  const requests = sent.map(requestOf);
  const payload = recordBytes({ time, requests }, log.count);
  await log.applyAll([{ index: log.position + 1, payload }]);
  const outcomesIn = (state: StateMachine) => state.find(idOf(payload), requests)?.outcomes;
  const outcomes = outcomesIn(log)!;
  return { outcomes, kinds: outcomes.map(({ kind }) => kind), outcomesIn };
}

async function catchUpFrom(peer: StateMachine): Promise<StateMachine> {
  const log = await openState();
  const { first, next } = peer.idempotency.table;
  const rows = Array.from({ length: next - first }, (_, at) => peer.idempotency.row(first + at));
  await log.importRequests(first, Readable.from([rows]));
  await log.importBatches(...(await exportBatches(peer)));
  await log.finishImport(peer.position, tableWrites(peer.records.table(), peer.balloon.size)!);
  return log;
}

it.each(seedList(3))('matches the model, also after a catch-up, seed %i', async (seed) => {
  const random = seededRandom(seed);
  const model = new Model();
  const log = await openLog();
  const records = [];
  for (let number = 0; number < 60; number++) {
    const sent = Array.from({ length: 1 + random.below(6) }, () => randomSent(random, number, model.offset));
    const record = await apply(log, sent);
    expect(record.kinds).toEqual(sent.map((one) => model.apply(one)));
    records.push(record);
  }
  const follower = await catchUpFrom(log);
  for (const { outcomes, outcomesIn } of records) expect(outcomesIn(follower)).toEqual(outcomes);
});

it.each([
  [0, ['logged', 'present']],
  [1, ['conflict', 'logged']],
])('finds which request has appended the only entry, for gateway offset %i', async (offset, expected) => {
  const log = await openLog();
  const { kinds, outcomes, outcomesIn } = await apply(log, [
    { texts: ['a'], offset },
    { texts: ['a'], ifAbsent: true },
  ]);
  expect(kinds).toEqual(expected);
  expect(outcomesIn(await catchUpFrom(log))).toEqual(outcomes);
});

it("does not give another request's entry to a retry whose idempotency key has expired", async () => {
  const log = await openLog();
  const retry = { texts: ['a'], key: 99 };
  await apply(log, [retry]);
  const { outcomesIn } = await apply(log, [retry, { texts: ['b'], offset: 0 }]);
  for (let key = 1; key < 15; key++) await apply(log, [{ texts: ['tick'], key }], START + key * 60_000);
  expect(outcomesIn(await catchUpFrom(log))).toBeUndefined();
});

it.each([
  ['several events', requestOf({ texts: ['a', 'b'] })],
  ['a system event', secretRequest],
])('does not decode a condition on %s', (_name, request) => {
  const payload = recordBytes({ time: START, requests: [{ ...request, ifAbsent: true }] });
  expect(() => decodeRecord(payload)).toThrow('invalid precondition');
});
