import { createHash } from 'node:crypto';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { encodeHex, encodeU64 } from '../../core/crypto/encoding.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { AppliedRecords, recordId, tableWrites } from './applied-records.ts';
import { type Snapshot } from '../../core/protocol/proofs/proof.ts';
import { seedList } from '../../../testutils/fixtures/seeds.ts';

const digest = (byte: number): Uint8Array => new Uint8Array(32).fill(byte);
const snapshot: Snapshot = {
  version: 0,
  time: 0,
  eventDigest: digest(0),
  historyDigest: digest(1),
  hyperDigest: digest(2),
  indexDigest: digest(3),
  headerDigest: digest(4),
  kind: 0,
};
const idOf = (number: number): string => recordId(nativeHash, encodeU64(number));

function add(records: AppliedRecords, id: string): void {
  records.add(records.plan(id, { versionFirst: records.count, count: 1 }, snapshot, []));
}

const hashOf = (parts: readonly Uint8Array[]): string => encodeHex(nativeHash.digest(Buffer.concat(parts)));

it('applies each record in the window exactly once, regardless of duplicates', () => {
  const window = 4;
  for (const seed of seedList(10)) {
    const random = seededRandom(seed);
    const records = new AppliedRecords(nativeHash, window);
    const made: { readonly id: string; readonly since: number; effects: number }[] = [];
    const counts = [0];
    for (let at = 0; at < 40; at++) {
      // When a record was made, its node may have been behind by any number of records.
      if (made.length === 0 || random.chance(0.4))
        made.push({ id: idOf(made.length), since: random.pick(counts), effects: 0 });
      const one = random.chance(0.5) ? made.at(-1)! : random.pick(made);
      const isInTime = records.count - one.since < window;
      const isNew = records.isNew(one.id, one.since);
      if (isNew) {
        add(records, one.id);
        one.effects += 1;
      }
      counts.push(records.count);
      expect([seed, one.effects]).toEqual([seed, isNew || one.effects > 0 ? 1 : 0]);
      if (isInTime) expect([seed, one.effects]).toEqual([seed, 1]);
    }
  }
});

it('rejects a record whose since exceeds the applied count', () => {
  const records = new AppliedRecords(nativeHash);
  expect(records.isNew(idOf(1), 1)).toBe(false);
  expect(records.isNew(idOf(1), 2 ** 53 - 1)).toBe(false);
  expect(records.isNew(idOf(1), 0)).toBe(true);
});

it('chains state digests as documented', () => {
  const records = new AppliedRecords(nativeHash);
  const record = Buffer.from('some record');
  const keyRow = { type: 'put', key: digest(8), value: Buffer.from('a row of keys') } as const;
  const id = recordId(nativeHash, record);
  const sha256 = (...parts: readonly (string | Uint8Array)[]): Buffer => {
    const hash = createHash('sha256');
    for (const part of parts) hash.update(part);
    return hash.digest();
  };
  expect(id).toBe(sha256(record).toString('hex', 0, 16));
  const effect = { versionFirst: 7, count: 3 };
  let before: Uint8Array = new Uint8Array(32);
  for (let number = 1; number <= 2; number++) {
    records.add(records.plan(id, effect, snapshot, [keyRow, { type: 'del', key: digest(9) }]));
    const numbers = Buffer.concat([encodeU64(7), encodeU64(3)]);
    const idBytes = Buffer.from(id, 'hex');
    before = sha256('qed state v2\0', before, idBytes, numbers, digest(1), keyRow.value);
    expect(encodeHex(records.digestAt(number)!)).toBe(encodeHex(before));
  }
});

it('survives reload and state transfer for any record count', () => {
  const window = 300;
  const records = new AppliedRecords(nativeHash, window);
  const disk = new Map<string, readonly [Uint8Array, Uint8Array]>();
  for (const count of [0, 1, window - 1, window, window + 3]) {
    while (records.count < count) {
      const { count: number } = records;
      const row = records.plan(idOf(number), { versionFirst: number, count: 1 }, snapshot, []);
      for (const write of records.writes(row))
        if (write.type === 'put') disk.set(encodeHex(write.key), [write.key, write.value]);
        else disk.delete(encodeHex(write.key));
      records.add(row);
    }
    const table = records.table();
    const sent = tableWrites(table, count, window)!.map((write) =>
      write.type === 'put' ? [write.key, write.value] : [],
    );
    expect(hashOf(sent.flat())).toBe(hashOf([...disk.values()].flat()));
    const again = new AppliedRecords(nativeHash, window);
    for (const [key, value] of disk.values()) again.load(key, value);
    expect(again.count).toBe(count);
    expect(hashOf([again.table().rows])).toBe(hashOf([table.rows]));
    for (const number of [0, 3, 4, count])
      expect(again.find(idOf(number))).toEqual(records.find(idOf(number)));
    expect(again.find(idOf(2)) === undefined).toBe(count <= 2 || count > window + 2);
    // A table with more records than the log, or with the wrong length, is rejected.
    if (count > 0) expect(tableWrites(table, count - 1, window)).toBeUndefined();
    expect(tableWrites({ ...table, count: count + 1 }, count, window) === undefined).toBe(count < window);
  }
});

it.each([1_023, 1_024, 1_025, 1_600])('keeps its rows as the table grows to %i records', (count) => {
  const window = 1_500;
  const records = new AppliedRecords(nativeHash, window);
  const reopened = new AppliedRecords(nativeHash, window);
  const rows = Array.from({ length: count }, (_, at) => {
    const row = records.plan(String(at).padStart(32, '0'), { versionFirst: at, count: 1 }, undefined, []);
    if (at >= count - window) reopened.load(records.writes(row)[0]!.key, row);
    records.add(row);
    return row;
  });
  const expected = new Uint8Array(Buffer.concat(rows.slice(-window)));
  for (const one of [records, reopened]) expect(one.table()).toEqual({ count, rows: expected });
});
