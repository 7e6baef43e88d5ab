import { encodeHex } from '../../core/crypto/encoding.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { QedError } from '../../core/base/errors.ts';
import { encodeComparison, type LogRecord, type AppendRequest } from './record.ts';
import { seededRandom, type Random } from '../../../testutils/fixtures/random.ts';
import { applyRecord, idOf, payloadRequest, recordBytes } from '../../../testutils/fixtures/records.ts';
import { verifyStore, type StoreReport } from '../../../testutils/reference/verify-store.ts';
import { breakWrite, isSegmentWrite, type Break } from '../../../testutils/fakes/faulty-store.ts';
import { type Applied, type StateMachine, type NextRecord } from './state-machine.ts';
import { openStateMachine } from './open-state-machine.ts';
import { crashDisk, memoryDisk, openMemoryStore, type MemoryDisk } from '../storage/memory.ts';
import { type Store } from '../storage/store.ts';
import { TABLES } from '../administration/tables.ts';
import { exportBatches, openState, START } from '../../../testutils/fixtures/test-state.ts';

/** Some events have labels, and some have payloads. */
function randomRecord(random: Random, known: Uint8Array[], number: number): LogRecord {
  const requests = Array.from({ length: 1 + random.below(3) }, () => {
    const events = Array.from({ length: 1 + random.below(random.chance(0.2) ? 60 : 5) }, () => {
      const event = known.length > 0 && random.chance(0.1) ? random.pick(known) : random.bytes(12);
      known.push(event);
      return event;
    });
    return payloadRequest(events, {
      key: random.chance(0.5) ? random.bytes(16) : undefined,
      seed: random.bytes(16),
      ...(random.chance(0.3) ? { labels: events.map(() => labels.slice(random.below(4))) } : {}),
      ...(random.chance(0.5) ? {} : { events: undefined }),
    });
  });
  return { time: START + number * random.below(3), requests };
}

const labels = ['a', 'b', 'c'];

/** The event digests that a request appends, and their versions. */
function entriesOf({ eventDigests }: AppendRequest, versionFirst: number) {
  const entries = encodeHex(eventDigests).match(/.{64}/g) ?? [];
  return { entries, versions: entries.map((_, i) => versionFirst + i) };
}

function verifyDisk(disk: MemoryDisk, hyperEvery = 5): Promise<StoreReport> {
  return verifyStore(openMemoryStore(disk), hyperEvery);
}

/** Without segments, whose blocks depend on when they were flushed. */
async function rowsOf(store: Store): Promise<string[]> {
  const rows: string[] = [];
  for await (const row of store.range({ from: Uint8Array.of(0x54) })) rows.push(row.map(encodeHex).join());
  await store.close();
  return rows;
}

const digestsOf = ({ balloon }: StateMachine): string[] =>
  balloon.snapshot ? [balloon.snapshot.historyDigest, balloon.snapshot.hyperDigest].map(encodeHex) : [];

describe('StateMachine', () => {
  it('stores exactly the applied records across reopens', async () => {
    const random = seededRandom(1);
    const disk = memoryDisk();
    const known: Uint8Array[] = [];
    const expected: string[] = [];
    let index = 0;
    for (let opening = 0; opening < 3; opening++) {
      const log = await openStateMachine({ tables: TABLES, store: openMemoryStore(disk), hash: nativeHash });
      expect(log.balloon.size).toBe(expected.length);
      for (let i = 0; i < 6; i++) {
        index += 1 + random.below(3);
        const record = randomRecord(random, known, index);
        const { snapshot, outcomes } = await applyRecord(log, index, record);
        for (const [at, request] of record.requests.entries()) {
          const { entries, versions } = entriesOf(request, expected.length);
          expect(outcomes[at]).toEqual({
            kind: 'logged',
            versionFirst: expected.length,
            count: entries.length,
            seed: request.seed,
          });
          expected.push(...entries);
          const stored = await log.payloads.read(versions);
          expect(stored.map((row) => row?.payload)).toEqual(versions.map((_, i) => request.events?.[i]));
        }
        expect(snapshot.version).toBe(expected.length - 1);
        expect(await log.batchEnd(snapshot.version)).toBe(snapshot.version);
        expect(log.balloon.appliedIndex).toBe(index);
      }
      await log.close();
      const report = await verifyDisk(disk);
      expect(report.problems).toEqual([]);
      expect(report.eventDigests).toEqual(expected);
      expect(report.appliedIndex).toBe(index);
    }
  });

  it('finds the batch end of every version and rejects unknown versions', async () => {
    const log = await openStateMachine({ tables: TABLES, store: openMemoryStore(), hash: nativeHash });
    await expect(log.batchEnd(0)).rejects.toMatchObject({ code: 'log-empty' });
    const random = seededRandom(11);
    const ends: number[] = [];
    for (const [i, count] of [3, 1, 300, 2].entries()) {
      const requests = [{ key: undefined, eventDigests: random.bytes(32 * count) }];
      const { snapshot } = await applyRecord(log, i + 1, { time: START, requests });
      for (let n = 0; n < count; n++) ends.push(snapshot.version);
    }
    for (const [version, end] of ends.entries()) expect(await log.batchEnd(version)).toBe(end);
    for (const [version, end] of ends.entries())
      expect(await log.batchStart(version)).toBe(ends.indexOf(end));
    const eventsBy = [0, 1, 2, 3, 4, 9].map((index) => log.eventsBy(index));
    expect(eventsBy).toEqual([0, 3, 4, 304, 306, 306]);
    await expect(log.batchEnd(ends.length)).rejects.toMatchObject({ code: 'version-unknown' });
    await expect(log.batchEnd(-1)).rejects.toMatchObject({ code: 'version-malformed' });
    await log.close();
  });

  it('produces the same state for grouped and individual records', async () => {
    const random = seededRandom(21);
    const known: Uint8Array[] = [];
    const records = Array.from({ length: 24 }, (_, at) => randomRecord(random, known, at));
    records.push({ ...records[3]!, time: START + 500 }, randomRecord(random, known, 300));
    const made = records.map((record, at) => recordBytes(record, at));
    const payloads = [...made];
    // Duplicate and malformed records must change nothing.
    payloads.splice(20, 0, payloads[10]!, Uint8Array.of(4, 9), payloads[19]!);
    const next = payloads.map((payload, at) => ({ index: 1 + 2 * at, payload }));
    const disks = [memoryDisk(), memoryDisk()] as const;
    const [one, many] = await Promise.all(
      disks.map((disk) =>
        openStateMachine({ tables: TABLES, store: openMemoryStore(disk), hash: nativeHash }),
      ),
    );
    const alarms: string[] = [];
    many!.onMalformed(({ message }) => void alarms.push(message));
    const resultOf = (log: StateMachine, at: number): unknown => {
      const record = records.find((_, other) => payloads[at] === made[other]);
      return record && log.find(idOf(payloads[at]!), record.requests);
    };
    const singly: unknown[] = [];
    for (const [at, record] of next.entries()) {
      expect(await one!.applyAll([record])).toBe(1);
      singly.push(resultOf(one!, at));
    }
    const { count } = one!;
    expect(count).toBe(records.length);
    const comparison = encodeComparison({ number: count, stateDigest: one!.stateDigest(count)! });
    const rest = [...next, { index: 210, payload: comparison }];
    const jointly: unknown[] = [];
    while (jointly.length < rest.length) {
      const end = jointly.length + (await many!.applyAll(rest.slice(jointly.length)));
      while (jointly.length < end) jointly.push(resultOf(many!, jointly.length));
    }
    expect(jointly.slice(0, -1)).toEqual(singly);
    expect(alarms).toEqual(['record 43 was skipped: malformed record: truncated data']);
    expect(many!.position).toBe(210);
    await one!.applyAll(rest.slice(-1));
    // When a record in a group fails, the records before it are applied. The error comes when the
    // record is applied alone.
    const fresh = (index: number): NextRecord => {
      const requests = [{ key: undefined, eventDigests: random.bytes(64) }];
      return { index, payload: recordBytes({ time: START, requests }, count) };
    };
    const good = fresh(220);
    const bad = fresh(5);
    expect(await many!.applyAll([good, bad])).toBe(1);
    await one!.applyAll([good]);
    await expect(many!.applyAll([bad])).rejects.toMatchObject({ code: 'record-out-of-order' });
    await Promise.all([one!.close(), many!.close()]);
    const [rowsOne, rowsMany] = await Promise.all(disks.map((disk) => rowsOf(openMemoryStore(disk))));
    expect(rowsMany).toEqual(rowsOne);
    expect((await verifyDisk(disks[1])).problems).toEqual([]);
  });

  it('takes the later of two times, since a new leader may have a slow clock', async () => {
    const log = await openStateMachine({ tables: TABLES, store: openMemoryStore(), hash: nativeHash });
    const request = (byte: number) => [{ key: undefined, eventDigests: new Uint8Array(32).fill(byte) }];
    await applyRecord(log, 1, { time: START, requests: request(1) });
    const { snapshot } = await applyRecord(log, 2, { time: START - 5000, requests: request(2) });
    expect(snapshot.time).toBe(START);
    await log.close();
  });

  it('deduplicates retries and rejects key conflicts, including after reopening', async () => {
    const disk = memoryDisk();
    let log = await openStateMachine({ tables: TABLES, store: openMemoryStore(disk), hash: nativeHash });
    const random = seededRandom(12);
    const keyed = { seed: random.bytes(16), key: random.bytes(16), eventDigests: random.bytes(64) };
    const other = { key: undefined, eventDigests: random.bytes(32) };
    const first = await applyRecord(log, 1, { time: START, requests: [other, keyed, keyed] });
    expect(first.outcomes.map(({ kind, versionFirst }) => [kind, versionFirst])).toEqual([
      ['logged', 0],
      ['logged', 1],
      ['repeated', 1],
    ]);
    for (let round = 0; round < 2; round++) {
      const before = digestsOf(log);
      const again = await applyRecord(log, 2 + round, { time: START + 9, requests: [keyed] });
      expect(again.outcomes).toEqual([{ kind: 'repeated', versionFirst: 1, count: 2, seed: keyed.seed }]);
      const wrong = { key: keyed.key, eventDigests: random.bytes(64) };
      const conflict = await applyRecord(log, 4 + round, { time: START + 9, requests: [wrong] });
      expect(conflict.outcomes[0]?.kind).toBe('conflict');
      expect(digestsOf(log)).toEqual(before);
      await log.close();
      log = await openStateMachine({ tables: TABLES, store: openMemoryStore(disk), hash: nativeHash });
    }
    expect(log.balloon.size).toBe(3);
    await log.close();
  });

  it('applies a record once and returns its outcome, including after reopening', async () => {
    const random = seededRandom(14);
    const disk = memoryDisk();
    const open = () => openStateMachine({ tables: TABLES, store: openMemoryStore(disk), hash: nativeHash });
    let log = await open();
    const known: Uint8Array[] = [];
    const applied: { record: LogRecord; payload: Uint8Array; result: Applied }[] = [];
    for (let index = 1; index <= 20; index++) {
      const fresh = randomRecord(random, known, 0);
      const repeated =
        applied.length > 0 ? random.pick(applied).record.requests.filter(({ key }) => key) : [];
      const isQuiet = repeated.length > 0 && random.chance(0.3);
      const record = { time: START, requests: isQuiet ? repeated : [...repeated, ...fresh.requests] };
      const payload = recordBytes(record, random.below(log.count + 1));
      expect(log.find(idOf(payload), record.requests)).toBeUndefined();
      await log.applyAll([{ index, payload }]);
      const { outcomes } = log.find(idOf(payload), record.requests)!;
      applied.push({ record, payload, result: { outcomes, snapshot: { version: log.balloon.size - 1 } } });
      expect(log.count).toBe(index);
      if (random.chance(0.2)) {
        await log.close();
        log = await open();
      }
    }
    const before = [log.count, digestsOf(log)];
    for (const [at, { record, payload, result }] of applied.entries()) {
      expect(log.find(idOf(payload), record.requests)).toEqual(result);
      await log.applyAll([{ index: 100 + at, payload }]);
    }
    const { requests } = applied[0]!.record;
    const early = recordBytes({ time: START, requests }, log.count + 1);
    await log.applyAll([{ index: 200, payload: early }]);
    expect(log.find(idOf(early), requests)).toBeUndefined();
    expect([log.count, digestsOf(log)]).toEqual(before);
    expect(log.position).toBe(200);
    await log.close();
  });
});

describe('buffered records', () => {
  it('are flushed lazily and replayed after a crash', async () => {
    const random = seededRandom(31);
    const known: Uint8Array[] = [];
    const records = Array.from({ length: 18 }, (_, at) => randomRecord(random, known, at));
    const reference = await openStateMachine({ tables: TABLES, store: openMemoryStore(), hash: nativeHash });
    const digests = [''];
    const ends: number[] = [];
    for (const [at, record] of records.entries()) {
      const { snapshot } = await applyRecord(reference, at + 1, record);
      digests.push(digestsOf(reference).join());
      for (let version = ends.length; version <= snapshot.version; version++) ends.push(snapshot.version);
    }
    const disk = memoryDisk();
    for (let crashes = 0, applied = 0, safe = 0; applied < records.length; crashes++) {
      const log = await openState(disk);
      const { balloon } = log;
      expect(balloon.appliedIndex).toBeGreaterThanOrEqual(safe);
      expect(balloon.appliedIndex).toBeLessThanOrEqual(applied);
      expect(digestsOf(log).join()).toBe(digests[balloon.appliedIndex]);
      for (let count = 1 + random.below(8); count > 0 && balloon.appliedIndex < records.length; count--) {
        applied = balloon.appliedIndex + 1;
        await applyRecord(log, applied, records[applied - 1]!);
        expect(digestsOf(log).join()).toBe(digests[applied]);
        const version = random.below(balloon.size);
        expect(balloon.membership(balloon.entry(version).eventDigest).proof.exists).toBe(true);
        if (random.chance(0.3)) await log.flush();
        if (random.chance(0.1)) expect(await log.batchEnd(version)).toBe(ends[version]);
        if (random.chance(0.1)) {
          await log.flush({ durable: true });
          safe = applied;
        }
      }
      expect(crashes).toBeLessThan(1000);
      if (random.chance(0.2)) {
        await log.close();
        safe = applied;
      } else crashDisk(disk, random.below(4));
      expect((await verifyDisk(disk, 20)).problems).toEqual([]);
    }
    await reference.close();
  });

  it('are stored on flush, on a full buffer and on close', async () => {
    const random = seededRandom(34);
    const record = (events: number) => ({
      time: START,
      requests: [{ key: undefined, eventDigests: random.bytes(32 * events) }],
    });
    const disk = memoryDisk();
    const store = openMemoryStore(disk);
    let writes = 0;
    const counted: Store = {
      ...store,
      write: (...given) => {
        if (!isSegmentWrite(given[0])) writes += 1;
        return store.write(...given);
      },
    };
    const log = await openStateMachine({ tables: TABLES, store: counted, hash: nativeHash });
    for (let index = 1; index <= 20; index++) await applyRecord(log, index, record(10));
    expect(writes).toBe(0);
    await log.flush();
    await applyRecord(log, 21, record(10));
    await log.flush();
    expect(writes).toBe(2);
    for (let index = 22; writes === 2; index++) {
      await applyRecord(log, index, record(1000));
      await new Promise(setImmediate);
    }
    expect(log.balloon.size).toBeLessThan(20_000);
    await applyRecord(log, 1000, record(3));
    const { size } = log.balloon;
    const digests = digestsOf(log);
    await log.close();
    expect(await verifyDisk(disk, 100)).toMatchObject({ problems: [], size });
    const again = await openStateMachine({ tables: TABLES, store: openMemoryStore(disk), hash: nativeHash });
    expect(digestsOf(again)).toEqual(digests);
    await again.close();
  });

  it.each<Break>(['lost', 'done'])('are all or none written when a write fails (%s)', async (kind) => {
    const random = seededRandom(35);
    const record = () => ({
      time: START,
      requests: [{ key: random.bytes(16), eventDigests: random.bytes(32 * 100) }],
    });
    const disk = memoryDisk();
    const store = breakWrite(openMemoryStore(disk), 1, kind);
    const log = await openStateMachine({ tables: TABLES, store, hash: nativeHash });
    await applyRecord(log, 1, record());
    await log.flush();
    for (const index of [2, 3, 4]) await applyRecord(log, index, record());
    await expect(log.flush()).rejects.toMatchObject({ code: 'store-failed' });
    await expect(applyRecord(log, 5, record())).rejects.toMatchObject({ code: 'store-closed' });
    expect(log.balloon.size).toBe(400);
    for (const version of [0, 150, 399]) expect(log.balloon.snapshotAt(version).snapshot.time).toBe(START);
    await log.close();
    const report = await verifyDisk(disk);
    expect(report.problems).toEqual([]);
    expect(report.size).toBe(kind === 'done' ? 400 : 100);
  });
});

describe('a prepared record', () => {
  it('changes nothing, whatever comes next', async () => {
    const random = seededRandom(41);
    const known: Uint8Array[] = [];
    const disk = memoryDisk();
    const open = (on: MemoryDisk): Promise<StateMachine> => openState(on);
    const viewOf = ({ balloon, count, position, ...log }: StateMachine): unknown => ({
      snapshot: balloon.snapshot,
      proof: balloon.size > 0 && balloon.incremental(0, balloon.size - 1),
      root: balloon.view.history.root,
      members: known.slice(0, 5).map((one) => balloon.membership(nativeHash.digest(one))),
      state: [count, position, log.stateDigest(count), log.idempotency.table],
    });
    let log = await open(disk);
    const reference = await open(memoryDisk());
    let taken = 0;
    for (let at = 0, index = 1; at < 20; at++) {
      const make = (): Uint8Array => recordBytes(randomRecord(random, known, at), log.count);
      // The engine adds internal entries, and records may be duplicated.
      const isNext = random.chance(0.7);
      if (!isNext) index += 1;
      const group = [{ index, payload: make() }];
      if (random.chance(0.2)) group.push({ index: index + 1, payload: group[0]!.payload });
      index += group.length;
      if (at > 0) {
        await log.flush();
        const before = viewOf(log);
        const writes = disk.undo.length;
        // An abandoned record is followed by a different one.
        if (random.chance(0.2)) log.prepare(make());
        const isThis = random.chance(0.7);
        const planned = log.prepare(isThis ? group[0]!.payload : make());
        expect(viewOf(log)).toEqual(before);
        await log.flush();
        expect(disk.undo).toHaveLength(writes);
        if (random.chance(0.1)) {
          crashDisk(disk, writes);
          log = await open(disk);
          expect(viewOf(log)).toEqual(before);
        } else if (isNext && isThis) {
          await log.applyAll(group.slice(0, 1));
          expect(log.balloon.snapshot).toBe(planned);
          taken += 1;
        }
      }
      for (const one of [log, reference])
        for (const next of group) if (next.index > one.position) await one.applyAll([next]);
      expect(viewOf(log)).toEqual(viewOf(reference));
    }
    expect(taken).toBeGreaterThan(2);
    await log.close();
    await reference.close();
    expect((await verifyDisk(disk)).problems).toEqual([]);
  });

  it('is discarded when batches are imported', async () => {
    const random = seededRandom(44);
    const record = (): LogRecord => randomRecord(random, [], 0);
    const [log, peer] = await Promise.all([1, 2].map(() => openState()));
    const first = record();
    const second = record();
    for (const one of [log!, peer!]) await applyRecord(one, 1, first);
    const { size } = log!.balloon;
    await applyRecord(peer!, 2, second);
    expect(log!.prepare(recordBytes(record(), 1))).toBeDefined();
    await log!.importBatches(...(await exportBatches(peer!, size)));
    expect(log!.balloon.size).toBeGreaterThan(size);
    expect(digestsOf(log!)).toEqual(digestsOf(peer!));
    expect(log!.prepare(recordBytes(record(), 1))).toBeUndefined();
    await Promise.all([log!.close(), peer!.close()]);
  });
});

describe('a failure injected into each write', () => {
  const breaks: Break[] = ['lost', 'done'];
  it.each(breaks)(
    '%s: the log stops, and opening it again finds all or nothing of the record',
    async (kind) => {
      for (const broken of [0, 1, 4]) {
        const random = seededRandom(broken);
        const disk = memoryDisk();
        const store = breakWrite(openMemoryStore(disk), broken, kind);
        const log = await openStateMachine({ tables: TABLES, store, hash: nativeHash });
        const known: Uint8Array[] = [];
        let acknowledged = 0;
        for (let i = 0; i < broken + 2; i++) {
          const record = randomRecord(random, known, i);
          const before = digestsOf(log);
          try {
            const { snapshot } = await applyRecord(log, i + 1, record);
            await log.flush({ durable: true });
            expect(i).toBeLessThan(broken);
            acknowledged = snapshot.version + 1;
          } catch (error) {
            expect(error).toBeInstanceOf(QedError);
            expect(i).toBeGreaterThanOrEqual(broken);
            if (i > broken) expect(error).toMatchObject({ code: 'store-closed' });
          }
          if (i > broken) expect(digestsOf(log)).toEqual(before);
        }
        // Reads continue and can be proved, whether the store shows the state before the failed
        // write or after it.
        const { balloon } = log;
        for (let version = 0; version < balloon.size; version++) {
          expect(balloon.membership(balloon.entry(version).eventDigest).proof.exists).toBe(true);
          balloon.incremental(version, balloon.size - 1);
        }
        await log.close().catch(() => undefined);
        const report = await verifyDisk(disk);
        expect(report.problems).toEqual([]);
        expect(report.appliedIndex).toBe(kind === 'done' ? broken + 1 : broken);
        expect(report.size >= acknowledged).toBe(true);
        const again = await openStateMachine({
          tables: TABLES,
          store: openMemoryStore(disk),
          hash: nativeHash,
        });
        expect(again.balloon.size).toBe(report.size);
        await applyRecord(again, broken + 2, randomRecord(random, known, 20));
        await again.close();
        expect((await verifyDisk(disk)).problems).toEqual([]);
      }
    },
  );
});
