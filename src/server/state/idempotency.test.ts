// Compares the idempotency table with a reference implementation that follows the same rules.
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { memoryValues, type MemoryValues } from '../../../testutils/fixtures/history-log.ts';
import { encodeHex, equalBytes } from '../../core/crypto/encoding.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { IdempotencyIndex } from './idempotency-index.ts';
import { requestOf, type TestRequest } from '../../../testutils/fixtures/records.ts';
import { IdempotencyTable, requestsFrom } from './idempotency.ts';
import { seedList } from '../../../testutils/fixtures/seeds.ts';

const MINUTE = 60_000;
const START = Date.UTC(2026, 11);
const digest = new Uint8Array(32).fill(5);

/** A idempotency table together with the versions that a log would assign. */
class Log {
  readonly values: MemoryValues = memoryValues();
  requests: IdempotencyTable;
  size = 0;
  readonly #keysMax: number | undefined;

  constructor(keysMax?: number) {
    this.#keysMax = keysMax;
    this.requests = this.#open();
  }

  #open(): IdempotencyTable {
    return new IdempotencyTable(
      nativeHash,
      this.values,
      new Uint8Array(8).fill(this.size & 255),
      this.#keysMax,
    );
  }

  apply(time: number, requests: readonly TestRequest[]) {
    const sorted = this.requests.deduplicate(requests.map(requestOf), this.size, time);
    this.values.write(sorted.writes);
    this.requests.commit(sorted);
    this.size += sorted.count;
    return sorted.outcomes;
  }

  /** Loads the table from the store, as after a restart. */
  reopen(): void {
    const before = this.requests.table;
    this.requests = this.#open();
    for (const name of [...this.values.values.keys()].sort())
      this.requests.load(
        Uint8Array.from(name, (char) => char.charCodeAt(0)),
        this.values.values.get(name)!,
      );
    expect(this.requests.table).toEqual(before);
  }
}

const keyOf = (number: number): Uint8Array =>
  nativeHash.digest(Uint8Array.of(number, number >> 8, number >> 16)).slice(0, 16);
const request = (number: number): TestRequest => ({ key: keyOf(number), eventDigests: digest });
const range = (from: number, to: number): TestRequest[] =>
  Array.from({ length: to - from }, (_, at) => request(from + at));

it('retains keys for ten minutes under load, then expires them', () => {
  const log = new Log();
  // Adds 6,000 keys within ten minutes.
  for (let second = 0; second < 600; second++)
    log.apply(START + second * 1000, range(second * 10, second * 10 + 10));
  log.reopen();
  const first = log.apply(START + 10 * MINUTE, range(0, 10));
  expect(first).toEqual(
    range(0, 10).map((one, at) => ({
      kind: 'repeated',
      versionFirst: at,
      count: 1,
      seed: requestOf(one).seed,
    })),
  );
  const other = { key: keyOf(7), eventDigests: new Uint8Array(32) };
  expect(log.apply(START + 10 * MINUTE, [other])).toEqual([{ kind: 'conflict', versionFirst: 7, count: 1 }]);
  // Adding keys expires old ones, even without retries.
  for (let minute = 11; minute < 23; minute++)
    log.apply(START + minute * MINUTE, range(1e6 + minute, 1e6 + minute + 1));
  expect(log.apply(START + 24 * MINUTE, [request(0)])[0]?.kind).toBe('logged');
  for (let at = 0; at < 40; at++) log.apply(START + 24 * MINUTE, range(2e6 + at, 2e6 + at + 1));
  expect(log.values.values.size).toBeLessThan(100);
  expect(log.requests.table.keys).toBeLessThan(100);
});

it('retains recent keys across large or repeated time jumps', () => {
  const log = new Log();
  log.apply(START, range(0, 1000));
  const later = START + 2 * 366 * 24 * 60 * MINUTE;
  log.apply(later, [request(1000)]);
  for (let second = 1; second <= 9 * 60; second++) log.apply(later + second * 1000, [request(1000 + second)]);
  expect(log.apply(later + 9 * MINUTE, range(0, 1000)).every(({ kind }) => kind === 'repeated')).toBe(true);
});

it('enforces the key limit when the clock stalls', () => {
  const log = new Log(1000);
  for (let at = 0; at < 5000; at += 10) log.apply(START, range(at, at + 10));
  expect(log.requests.table.keys).toBe(1000);
  expect(log.apply(START, [request(4000), request(3999)]).map(({ kind }) => kind)).toEqual([
    'repeated',
    'logged',
  ]);
});

it.each(seedList(2))('matches the reference across restarts, seed %i', (seed) => {
  const random = seededRandom(seed);
  const log = new Log();
  const reference = new Map<string, { versionFirst: number; content: string }>();
  let time = START;
  for (let record = 0; record < 120; record++) {
    time += random.below(3) === 0 ? random.below(500) : 0;
    const requests = Array.from({ length: 1 + random.below(record % 50 === 0 ? 700 : 5) }, () => ({
      key: random.below(4) === 0 ? undefined : keyOf(random.below(3000)),
      eventDigests: new Uint8Array(32 * (1 + random.below(2))).fill(random.below(8) === 0 ? 1 : 0),
    }));
    let next = log.size;
    const expected = requests.map(({ key, eventDigests }) => {
      const name = key && encodeHex(key);
      const content = encodeHex(eventDigests);
      const before = name === undefined ? undefined : reference.get(name);
      if (before) return [before.content === content ? 'repeated' : 'conflict', before.versionFirst];
      if (name !== undefined) reference.set(name, { versionFirst: next, content });
      next += eventDigests.length / 32;
      return ['logged', next - eventDigests.length / 32];
    });
    const outcomes = log.apply(time, requests);
    expect(outcomes.map(({ kind, versionFirst }) => [kind, versionFirst])).toEqual(expected);
    expect(log.size).toBe(next);
    if (random.below(40) === 0) log.reopen();
  }
});

it('detects corrupt rows', () => {
  const log = new Log();
  for (let row = 0; row < 3; row++) log.apply(START, [request(row)]);
  const names = [...log.values.values.keys()].sort();
  expect(names.every((name) => name.startsWith(String.fromCharCode(...requestsFrom)))).toBe(true);
  log.values.values.delete(names[1]!);
  expect(() => log.apply(START, [request(1)])).toThrow('corrupt');
  expect(() => log.reopen()).toThrow('corrupt');
});

it('finds the row of a key with few false positives', () => {
  const random = seededRandom(5);
  const index = new IdempotencyIndex(random.bytes(8));
  const rows: Uint8Array[][] = [];
  for (let row = 0; row < 600; row++) {
    const keys = Array.from({ length: 1 + random.below(256) }, () => random.bytes(16));
    rows.push(keys);
    index.add(
      row,
      keys.map((key) => index.hashOf(key)),
    );
  }
  const rowOf = (key: Uint8Array, looks: number[] = []) =>
    index.find(index.hashOf(key), (row) => {
      looks.push(row);
      return rows[row]!.some((one) => equalBytes(one, key)) ? row : undefined;
    });
  for (const [row, keys] of rows.entries()) expect(rowOf(keys[0]!)).toBe(row);
  const looks: number[] = [];
  expect(Array.from({ length: 10_000 }).flatMap(() => rowOf(random.bytes(16), looks) ?? [])).toEqual([]);
  expect(looks.length).toBeLessThan(100);
  index.dropBefore(600);
  expect(rowOf(rows[0]![0]!)).toBeUndefined();
  expect(rowOf(rows[599]![0]!)).toBe(599);
});
