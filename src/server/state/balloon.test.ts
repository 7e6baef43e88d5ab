// Compares the balloon with its reference implementation after every batch and every reopening.
// Also tests that a rejected batch changes nothing, and that changed bytes in the store are
// detected.
import { ReferenceBalloon, digestOf } from '../../../testutils/reference/balloon.ts';
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { keyName, memoryValues } from '../../../testutils/fixtures/history-log.ts';
import {
  memoryBalloon,
  type MemoryBalloon,
  type TestBatch,
} from '../../../testutils/fakes/memory-balloon.ts';
import { seededRandom, type Random } from '../../../testutils/fixtures/random.ts';
import { batchOf, digestBatches, digestNear } from '../../../testutils/fixtures/signed-log.ts';
import { concat, encodeHex } from '../../core/crypto/encoding.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { portableHash } from '../../core/crypto/hash.ts';
import { bundleKey, tileKey } from '../../core/trees/history/store-layout.ts';
import { type Balloon } from './balloon.ts';
import {
  formatIncremental,
  formatMembershipProof,
  formatSignedSnapshot,
  formatSnapshot,
} from '../../core/protocol/proofs/proof.ts';
import { BATCH_EVENTS_MAX } from '../../core/protocol/limits.ts';
import { ENTRY_BYTES } from '../../core/trees/history/entry.ts';

/** A batch whose events are the digests of the given texts. */
function record(index: number, ...events: string[]): TestBatch {
  return batchOf(index, events.map(digestOf));
}

const planOf = ({ balloon, build }: MemoryBalloon, batch: TestBatch) => balloon.plan(build(batch));

/** The whole visible state as text. */
function stateOf({ balloon, values }: MemoryBalloon): string {
  const stored = [...values.values].map(([key, value]) => [encodeHex(charCodes(key)), encodeHex(value)]);
  const snapshot = balloon.snapshot && formatSnapshot(balloon.snapshot);
  return JSON.stringify([balloon.size, balloon.appliedIndex, snapshot, stored.sort()]);
}

function charCodes(text: string): Uint8Array {
  return Uint8Array.from(text, (char) => char.charCodeAt(0));
}

describe('invalid batches', () => {
  const digests = (count: number): Uint8Array => new Uint8Array(count * 32).fill(7);
  const good = record(3, 'c');
  const bad: [string, TestBatch, string][] = [
    ['no event', { ...good, eventDigests: digests(0) }, 'batch-empty'],
    ['a digest of 31 bytes', { ...good, eventDigests: digests(1).subarray(1) }, 'digest-malformed'],
    ['a digest and a half', { ...good, eventDigests: new Uint8Array(48) }, 'digest-malformed'],
    ['10,001 events', { ...good, eventDigests: digests(BATCH_EVENTS_MAX + 1) }, 'batch-too-large'],
    ['the index of the last record', { ...good, index: 2 }, 'record-out-of-order'],
    ['an earlier index', { ...good, index: 1 }, 'record-out-of-order'],
    ['the index 0', { ...good, index: 0 }, 'record-out-of-order'],
    ['a negative index', { ...good, index: -3 }, 'record-out-of-order'],
    ['half an index', { ...good, index: 3.5 }, 'record-out-of-order'],
    ['no number as index', { ...good, index: NaN }, 'record-out-of-order'],
    ['an index of 2^53', { ...good, index: 2 ** 53 }, 'record-out-of-order'],
    ['an earlier time', { ...good, time: record(2).time - 1 }, 'time-backwards'],
    ['a negative time', { ...good, time: -1 }, 'time-backwards'],
    ['half a millisecond', { ...good, time: good.time + 0.5 }, 'time-backwards'],
    ['no number as time', { ...good, time: NaN }, 'time-backwards'],
    ['a time of 2^53', { ...good, time: 2 ** 53 }, 'time-backwards'],
  ];

  it.each(bad)('with %s changes nothing', (_name, batch, code) => {
    const log = memoryBalloon(nativeHash);
    const reference = new ReferenceBalloon();
    for (const one of [record(1, 'a'), record(2, 'b', 'a')]) {
      log.apply(one);
      reference.apply(one);
    }
    const before = stateOf(log);
    expect(codeOf(() => log.balloon.plan({ ...log.build(good), ...batch }))).toBe(code);
    expect(stateOf(log)).toBe(before);
    expect(formatSnapshot(log.apply(good))).toEqual(reference.apply(good));
  });

  it.each(bad.filter(([, { index }]) => !(index > 0 && index < 3)))(
    'with %s is rejected by an empty log too',
    (_name, batch, code) => {
      const log = memoryBalloon(nativeHash);
      if (batch.time === record(2).time - 1) return;
      expect(codeOf(() => log.balloon.plan({ ...log.build(good), ...batch }))).toBe(code);
      expect(log.values.values.size).toBe(0);
      expect(formatSnapshot(log.apply(good))).toEqual(new ReferenceBalloon().apply(good));
    },
  );

  it('accepts 10,000 events, equal timestamps and index gaps', () => {
    const log = memoryBalloon(nativeHash);
    const time = 0;
    log.apply({ index: 5, time, eventDigests: digests(BATCH_EVENTS_MAX) });
    log.apply({ index: 900, time, eventDigests: digests(1) });
    expect([log.balloon.size, log.balloon.appliedIndex]).toEqual([BATCH_EVENTS_MAX + 1, 900]);
  });
});

describe('invalid queries', () => {
  const log = memoryBalloon(nativeHash);
  for (const batch of [record(1, 'a'), record(2, 'b', 'c', 'd', 'e')]) log.apply(batch);
  const versions: [string, unknown, string][] = [
    ['negative', -1, 'version-malformed'],
    ['minus zero', -0, 'version-malformed'],
    ['fractional', 0.5, 'version-malformed'],
    ['NaN', NaN, 'version-malformed'],
    ['infinite', Infinity, 'version-malformed'],
    ['2^53', 2 ** 53, 'version-malformed'],
    ['a text', '1', 'version-malformed'],
    ['null', null, 'version-malformed'],
    ['missing', undefined, 'version-malformed'],
    ['a BigInt', 1n, 'version-malformed'],
    ['the next one', 5, 'version-unknown'],
    ['2^53 - 1', 2 ** 53 - 1, 'version-unknown'],
  ];

  it.each(versions)('a version that is %s', (_name, value, code) => {
    // The compiler rejects such values, but callers in JavaScript can pass them.
    const version = value as number;
    const before = stateOf(log);
    for (const prove of [
      () => log.balloon.incremental(version, 4),
      () => log.balloon.incremental(0, version),
      () => log.balloon.snapshotAt(version),
    ]) {
      expect(codeOf(prove)).toBe(code);
    }
    expect(stateOf(log)).toBe(before);
  });

  it('rejects a reversed range', () => {
    expect(codeOf(() => log.balloon.incremental(3, 2))).toBe('range-reversed');
    expect(log.balloon.incremental(3, 3).hashes).toEqual([]);
  });

  it.each([0, 31, 33, 64])('an event digest of %d bytes', (bytes) => {
    expect(codeOf(() => log.balloon.membership(new Uint8Array(bytes)))).toBe('digest-malformed');
  });

  it('rejects all queries on an empty log', () => {
    const { balloon } = memoryBalloon(nativeHash);
    expect([balloon.size, balloon.appliedIndex, balloon.snapshot]).toEqual([0, 0, undefined]);
    expect(codeOf(() => balloon.membership(digestOf('a')))).toBe('log-empty');
    expect(codeOf(() => balloon.incremental(0, 0))).toBe('log-empty');
    expect(codeOf(() => balloon.snapshotAt(0))).toBe('log-empty');
    expect(codeOf(() => balloon.snapshotAt(-1))).toBe('version-malformed');
    expect(codeOf(() => balloon.membership(new Uint8Array(31)))).toBe('digest-malformed');
  });
});

describe('planning', () => {
  it('rejects a second plan and keeps the first valid', () => {
    const log = memoryBalloon(nativeHash);
    log.apply(record(1, 'a'));
    const plan = planOf(log, record(2, 'b'));
    expect(codeOf(() => planOf(log, record(2, 'c')))).toBe('bug');
    log.write(plan);
    log.balloon.commit(plan);
    const reference = new ReferenceBalloon();
    reference.apply(record(1, 'a'));
    expect(formatSnapshot(log.balloon.snapshotAt(1).snapshot)).toEqual(reference.apply(record(2, 'b')));
  });

  it('must come before commit and discard', () => {
    const { balloon, build } = memoryBalloon(nativeHash);
    expect(codeOf(() => balloon.discard())).toBe('bug');
    const plan = balloon.plan(build(record(1, 'a')));
    balloon.commit(plan);
    expect(codeOf(() => balloon.commit(plan))).toBe('bug');
  });

  it('rejects committing a discarded plan', () => {
    const { balloon, build } = memoryBalloon(nativeHash);
    const dropped = balloon.plan(build(record(1, 'a')));
    balloon.discard();
    const plan = balloon.plan(build(record(1, 'b')));
    expect(codeOf(() => balloon.commit(dropped))).toBe('bug');
    balloon.commit(plan);
    expect(balloon.snapshot).toEqual(plan.snapshot);
  });

  it('does not retain input buffers', () => {
    const log = memoryBalloon(nativeHash);
    const batch = record(1, 'a', 'b');
    log.apply(batch);
    const before = stateOf(log);
    batch.eventDigests.fill(0);
    expect(stateOf(log)).toBe(before);
    expect(log.balloon.membership(digestOf('b')).proof.version).toBe(1);
  });
});

/**
 * Compares the results for some random events and versions with those of the reference
 * implementation.
 */
function compareProofs(
  random: Random,
  balloon: Balloon,
  reference: ReferenceBalloon,
  known: readonly Uint8Array[],
): void {
  const near = digestNear(random, random.pick(known), random.below(20));
  for (const digest of [random.pick(known), known.at(-1)!, near, random.bytes(32)]) {
    expect(formatMembershipProof(balloon.membership(digest).proof)).toEqual(reference.membership(digest));
  }
  const end = random.below(balloon.size);
  const start = random.below(end + 1);
  expect(formatIncremental(balloon.incremental(start, end))).toEqual(reference.incremental(start, end));
  const { snapshot, audit } = balloon.snapshotAt(end);
  expect(formatSnapshot(snapshot)).toEqual(reference.snapshotAt(end));
  expect(audit.map(encodeHex)).toEqual(reference.audit(end));
}

describe('against the reference implementation', () => {
  it.each([100, 101])(
    'it gives the same digests and proofs after every batch and reopening, seed %d',
    (seed) => {
      const random = seededRandom(seed);
      const counts = Array.from({ length: 6 }, () => 1 + random.below(random.chance(0.2) ? 120 : 6));
      const batches = digestBatches(random, counts);
      let log = memoryBalloon(seed % 4 === 0 ? portableHash : nativeHash);
      const reference = new ReferenceBalloon();
      const known: Uint8Array[] = [];
      for (const [i, digests] of batches.entries()) {
        const batch = batchOf(i + 1, digests);
        if (random.chance(0.3)) {
          planOf(log, batchOf(i + 1, [random.bytes(32), ...digests]));
          log.balloon.discard();
        }
        known.push(...digests);
        expect(formatSnapshot(log.apply(batch))).toEqual(reference.apply(batch));
        compareProofs(random, log.balloon, reference, known);
        if (random.chance(0.5)) log = memoryBalloon(nativeHash, log.values);
        compareProofs(random, log.balloon, reference, known);
      }
      expect(log.balloon.size).toBe(known.length);
    },
  );

  it('matches across tile and bundle boundaries', () => {
    const random = seededRandom(7);
    const reference = new ReferenceBalloon();
    let log = memoryBalloon(nativeHash);
    const batches = digestBatches(random, [254, 1, 1, 1, 255, 260]);
    for (const [i, digests] of batches.entries()) {
      expect(formatSnapshot(log.apply(batchOf(i + 1, digests)))).toEqual(
        reference.apply(batchOf(i + 1, digests)),
      );
      log = memoryBalloon(nativeHash, log.values);
      compareProofs(random, log.balloon, reference, batches.slice(0, i + 1).flat());
    }
  });

  it('reads between plan and commit see the old state, and a discarded plan leaves no trace', () => {
    const random = seededRandom(11);
    const batches = digestBatches(random, [5, 20, 240, 1]);
    const log = memoryBalloon(nativeHash);
    const reference = new ReferenceBalloon();
    const known: Uint8Array[] = [];
    for (const [i, digests] of batches.entries()) {
      const batch = batchOf(i + 1, digests);
      if (i > 0) {
        const before = stateOf(log);
        for (const finish of ['discard', 'keep'] as const) {
          const other = finish === 'discard' ? batchOf(i + 1, [random.bytes(32), ...known]) : batch;
          planOf(log, other);
          const next = digests[0]!;
          compareProofs(random, log.balloon, reference, [...known, next]);
          expect(stateOf(log)).toBe(before);
          log.balloon.discard();
          compareProofs(random, log.balloon, reference, known);
        }
      }
      known.push(...digests);
      expect(formatSnapshot(log.apply(batch))).toEqual(reference.apply(batch));
    }
  });

  it('stores identical bytes for identical records, despite reopening and discarded plans', () => {
    const random = seededRandom(13);
    const batches = digestBatches(random, [1, 10, 250, 1, 256, 5]);
    const one = memoryBalloon(nativeHash);
    let other = memoryBalloon(portableHash);
    for (const [i, digests] of batches.entries()) {
      const batch = batchOf(i + 1, digests);
      planOf(other, batchOf(i + 1, [random.bytes(32)]));
      other.balloon.discard();
      expect(other.apply(batch)).toEqual(one.apply(batch));
      expect(stateOf(other)).toBe(stateOf(one));
      other = memoryBalloon(i === 0 ? portableHash : nativeHash, other.values);
      expect(stateOf(other)).toBe(stateOf(one));
    }
  });

  it('is unchanged after a lost write', () => {
    const log = memoryBalloon(nativeHash);
    log.apply(record(1, 'a', 'b'));
    const before = stateOf(log);
    const plan = planOf(log, record(2, 'c'));
    expect(stateOf(memoryBalloon(nativeHash, log.values))).toBe(before);
    log.balloon.discard();
    expect(log.apply(record(2, 'c'))).toEqual(plan.snapshot);
  });
});

describe('corruption detection', () => {
  const random = seededRandom(17);
  // Two full bundles and tiles, followed by a partial bundle.
  const batches = digestBatches(random, [1, 99, 156, 200, 56, 3, 4]);
  const log = memoryBalloon(nativeHash);
  for (const [i, digests] of batches.entries()) log.apply(batchOf(i + 1, digests));
  const last = log.balloon.size - 1;
  const known = batches.flat();

  interface Query {
    readonly prove: (balloon: Balloon) => unknown;
    readonly response: string;
  }
  const queries = known.flatMap((_, version) => (version % 9 === 0 ? queriesAbout(version) : []));
  /** Many queries read each tile, so a sample suffices there. */
  const queriesFor = (name: string): Query[] =>
    queries.filter((_, i) => !name.endsWith('tile') || i % 7 === 0);

  function queriesAbout(version: number): Query[] {
    const provers: Query['prove'][] = [
      ({ size, appliedIndex, snapshot }) => [size, appliedIndex, snapshot && formatSnapshot(snapshot)],
      (balloon) => formatMembershipProof(balloon.membership(known[version]!).proof),
      (balloon) => formatIncremental(balloon.incremental(version, last)),
      (balloon) => formatIncremental(balloon.incremental(version >> 1, version)),
      (balloon) => formatSignedSnapshot({ ...balloon.snapshotAt(version), checkpoint: '' }),
    ];
    return provers.map((prove) => ({ prove, response: JSON.stringify(prove(log.balloon)) }));
  }

  /**
   * Runs every kind of query and returns the error codes. Throws if a result differs from that of
   * the intact log.
   */
  function proveAll(balloon: Balloon, alsoAbout: number, asked = queries): string[] {
    return [...asked, ...queriesAbout(alsoAbout)].map(({ prove, response }) =>
      codeOf(() => {
        if (JSON.stringify(prove(balloon)) !== response)
          throw new Error(`wrong response: expected ${response}`);
      }),
    );
  }

  /**
   * Returns the error codes of opening the log with one changed value, and of all queries after
   * that.
   */
  function codesWith(
    key: Uint8Array,
    value: Uint8Array | undefined,
    alsoAbout = last,
    asked = queries,
  ): string[] {
    const values = new Map(log.values.values);
    if (value === undefined) values.delete(keyName(key));
    else values.set(keyName(key), value);
    let codes: string[] = [];
    const opening = codeOf(() => {
      codes = proveAll(memoryBalloon(nativeHash, memoryValues(values)).balloon, alsoAbout, asked);
    });
    return [...new Set([opening, ...codes])].filter((code) => code !== 'accepted');
  }

  const stateKey = charCodes('bs');
  const kinds: [string, Uint8Array][] = [
    ['the first bundle', bundleKey(0)],
    ['the second bundle', bundleKey(1)],
    ['the last entries', bundleKey(2)],
    ['the first tile', tileKey(0, 0)],
    ['the second tile', tileKey(0, 1)],
    ['the tile of level 1', tileKey(1, 0)],
    ['the state', stateKey],
  ];

  it('none', () => {
    const codes = proveAll(memoryBalloon(nativeHash, log.values).balloon, last);
    expect(new Set(codes)).toEqual(new Set(['accepted']));
  });

  it.each(kinds)('%s, any byte of it', (name, key) => {
    const value = log.values.get(key)!;
    // Tests every byte of a short value and some bytes of a long one.
    const step = value.length < 100 ? 1 : Math.floor(value.length / 4);
    for (let at = 0; at < value.length; at += step) {
      const changed = value.slice();
      changed[at]! ^= 1 << random.below(8);
      const isBundle = name.includes('bundle');
      const version = isBundle ? Math.floor(at / ENTRY_BYTES) + (name.includes('first') ? 0 : 256) : last;
      const codes = codesWith(key, changed, version, queriesFor(name));
      expect(codes.filter((code) => code !== 'store-corrupt')).toEqual([]);
      // Queries that do not read the modified byte still return correct results.
      if (!name.includes('tile')) expect(codes).toEqual(['store-corrupt']);
    }
  });

  it.each(kinds)('%s, missing, truncated, extended, empty or swapped', (name, key) => {
    const value = log.values.get(key)!;
    const at = kinds.findIndex(([other]) => other === name);
    // Neighbours in the list have the same format.
    const swapped = log.values.get(kinds[(at ^ 1) % kinds.length]![1])!;
    const longer = concat(value, Uint8Array.of(0));
    for (const changed of [undefined, value.subarray(1), longer, new Uint8Array(0), swapped]) {
      expect(codesWith(key, changed, last, queriesFor(name))).toEqual(['store-corrupt']);
    }
  });

  it('detects corruption in every tile row that a proof uses', () => {
    const tile = log.values.get(tileKey(0, 0))!;
    for (const slot of [0, 1, 255, 256, 287, 288, 291]) {
      const changed = tile.slice();
      changed[slot * 32]! ^= 1;
      expect(codesWith(tileKey(0, 0), changed)).toEqual(['store-corrupt']);
    }
  });

  it('detects a corrupt last entry at a bundle boundary', () => {
    const full = memoryBalloon(nativeHash);
    full.apply(batchOf(1, known.slice(0, 256)));
    for (const at of [0, 31, 32, 63, 64, 71, 72, 103, 104, 135, 136]) {
      const bundle = full.values.get(bundleKey(0))!.slice();
      bundle[255 * ENTRY_BYTES + at]! ^= 1;
      const values = memoryValues(new Map(full.values.values).set(keyName(bundleKey(0)), bundle));
      expect(codeOf(() => memoryBalloon(nativeHash, values))).toBe('store-corrupt');
    }
  });

  it('handles corruption of the last completed tile while the log is open', () => {
    const grown = () => {
      const full = memoryBalloon(nativeHash);
      full.apply(batchOf(1, known.slice(0, 256)));
      return full;
    };
    const { balloon, values } = grown();
    const right = JSON.stringify(balloon.snapshotAt(255));
    const tile = values.get(tileKey(0, 0))!;
    for (const slot of [254, 252, 248, 286, 284, 280, 290, 288]) {
      const changed = tile.slice();
      changed[slot * 32 + 9]! ^= 1;
      const full = grown();
      full.values.values.set(keyName(tileKey(0, 0)), changed);
      expect(codeOf(() => full.balloon.snapshotAt(255))).toBe('store-corrupt');
      // Data cached before the corruption is still correct.
      values.values.set(keyName(tileKey(0, 0)), changed);
      expect(JSON.stringify(balloon.snapshotAt(255))).toBe(right);
    }
    values.values.delete(keyName(bundleKey(0)));
    expect(JSON.stringify(balloon.snapshotAt(255))).toBe(right);
  });

  it('detects a corrupt entry fetched by version', () => {
    const bundle = log.values.get(bundleKey(0))!.slice();
    bundle[7 * ENTRY_BYTES]! ^= 1;
    const { balloon, values } = memoryBalloon(nativeHash, memoryValues(new Map(log.values.values)));
    values.values.set(keyName(bundleKey(0)), bundle); // While the log is open.
    expect(codeOf(() => balloon.entry(7))).toBe('store-corrupt');
    expect(balloon.entry(8)).toEqual(log.balloon.entry(8));
  });

  it('detects a partially written batch', () => {
    const plan = planOf(log, batchOf(100, digestBatches(random, [300])[0]!));
    log.balloon.discard();
    // Seek rows are read only by chain queries.
    const puts = plan.writes.filter(({ type, key }) => type === 'put' && key[0] !== 0x73);
    expect(puts).toHaveLength(5);
    for (const put of puts) {
      const part = memoryValues(new Map(log.values.values));
      memoryBalloon(nativeHash, part).write({
        ...plan,
        writes: plan.writes.filter((write) => write !== put),
      });
      expect(codeOf(() => memoryBalloon(nativeHash, part).balloon.snapshotAt(600))).toBe('store-corrupt');
    }
  });
});
