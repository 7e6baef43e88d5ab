// Tests ingestion into the journal: ordering, gaps, and unreachable, malicious or forked logs.
import { parseSignedSnapshot, type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { memoryDisk, openMemoryStore } from '../../../src/server/storage/memory.ts';
import { startIngester, type Ingester, type IngesterOptions } from './ordered-ingest.ts';
import { type Contradiction } from './snapshot-index.ts';
import { openJournal, type Journal } from './journal.ts';
import { NATIVE, type SignedLog } from '../../../testutils/fixtures/signed-log.ts';
import { logOf } from '../../../testutils/fakes/stub-log.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { formatSignature } from '../../../src/core/crypto/note.ts';
import { trustKey } from '../../../src/core/verify/trust.ts';

const log = logOf(600);
const other = logOf(600, 2);
const snapshotOf = (version: number, of: SignedLog = log): SignedSnapshot =>
  parseSignedSnapshot(of.signedSnapshot(version));

interface World {
  /** Published versions. */
  published: number[];
  listed: SignedLog;
  isBroken: boolean;
  requested: number;
  readonly urls: string[];
  readonly conflicts: Contradiction[];
  readonly failures: unknown[];
}

const open: Ingester[] = [];
afterEach(async () => {
  await Promise.all(open.splice(0).map((one) => one.close()));
});

function world(published: readonly number[] = []): World {
  return {
    published: [...published],
    listed: log,
    isBroken: false,
    requested: 0,
    urls: ['http://log'],
    conflicts: [],
    failures: [],
  };
}

function start(
  at: World,
  journal: Journal,
  recheckMs = 10_000,
  options: Partial<IngesterOptions> = {},
): Ingester {
  const ingester = startIngester({
    journal,
    source: {
      urls: at.urls,
      published(from, limit) {
        at.requested += 1;
        if (at.isBroken) return Promise.reject(new QedError('unreachable', 'no response'));
        const versions = at.published.filter((version) => version >= from).slice(0, limit);
        return Promise.resolve(versions.map((version) => snapshotOf(version, at.listed)));
      },
    },
    trust: trustKey(log.trust.log),
    primitives: NATIVE,
    onContradiction: (found) => at.conflicts.push(found),
    onFailure: (error) => at.failures.push(error),
    recheckMs,
    ...options,
  });
  open.push(ingester);
  return ingester;
}

async function inJournal(journal: Journal): Promise<number[]> {
  return (await journal.queue.read(0, 10_000)).map((item) => journal.lineOf(item).version);
}

const has = (journal: Journal, count: number): Promise<void> =>
  until(`${count} in the journal`, () => journal.queue.next - 1 === count);

it('backfills earlier snapshots in order', async () => {
  const at = world(Array.from({ length: 600 }, (_, version) => version));
  const journal = await openJournal(openMemoryStore(), 10_000);
  start(at, journal);
  await has(journal, 600);
  expect(await inJournal(journal)).toEqual(at.published);
  expect(journal.complete).toBe(599);
});

it('removes the signature lines that pad a listed snapshot', async () => {
  const signed = snapshotOf(3);
  const padding = formatSignature({ name: log.trust.log.name, id: 1, signature: new Uint8Array(20_000) });
  const published = () => Promise.resolve([{ ...signed, checkpoint: signed.checkpoint + padding }]);
  const journal = await openJournal(openMemoryStore(), 10_000);
  start(world(), journal, 10_000, { source: { urls: ['http://log'], published } });
  await has(journal, 1);
  expect(journal.head?.checkpoint === signed.checkpoint).toBe(true);
});

it('queries the log only when gossip may have left a gap', async () => {
  const at = world();
  const journal = await openJournal(openMemoryStore(), 10_000);
  const ingester = start(at, journal);
  await until('the first poll', () => at.requested === 1);
  for (const version of [0, 1, 2]) {
    at.published.push(version);
    ingester.offer(snapshotOf(version));
    await has(journal, version + 1);
  }
  expect(at.requested).toBe(1);
  at.published.push(5, 7, 20);
  ingester.offer(snapshotOf(20));
  await has(journal, 6);
  expect(await inJournal(journal)).toEqual([0, 1, 2, 5, 7, 20]);
  expect(at.requested).toBe(2);
});

it('takes gossip without asking or blaming the log while it knows no URL', async () => {
  const at = { ...world(), urls: [], isBroken: true };
  const journal = await openJournal(openMemoryStore(), 10_000);
  start(at, journal).offer(snapshotOf(0));
  await has(journal, 1);
  expect(at).toMatchObject({ requested: 0, failures: [] });
});

it('sorts out-of-order gossip', async () => {
  const at = world();
  const journal = await openJournal(openMemoryStore(), 10_000);
  const ingester = start(at, journal);
  at.published.push(3, 6, 9);
  for (const version of [9, 3, 6, 9]) ingester.offer(snapshotOf(version));
  await has(journal, 3);
  expect(await inJournal(journal)).toEqual([3, 6, 9]);
});

it('batches a burst of gossip into one request', async () => {
  const at = world();
  const journal = await openJournal(openMemoryStore(), 10_000);
  const ingester = start(at, journal);
  await until('the first poll', () => at.requested === 1);
  for (const version of [9, 19, 29, 39, 49]) {
    at.published.push(version);
    ingester.offer(snapshotOf(version));
    await new Promise(setImmediate);
  }
  await has(journal, 5);
  expect(at.requested).toBe(2);
});

it('accepts gossip while the log is unreachable and backfills later', async () => {
  const at = world([2, 4, 8]);
  at.isBroken = true;
  const journal = await openJournal(openMemoryStore(), 10_000);
  const ingester = start(at, journal);
  ingester.offer(snapshotOf(8));
  await has(journal, 1);
  expect(at.failures).toHaveLength(1);
  at.isBroken = false;
  ingester.recheck();
  await has(journal, 3);
  expect(await inJournal(journal)).toEqual([8, 2, 4]);
  expect(journal.complete).toBe(8);
});

it('works with gossip alone and backfills once a URL is discovered', async () => {
  const at = world([0, 1, 5]);
  const [url] = at.urls.splice(0);
  const journal = await openJournal(openMemoryStore(), 10_000);
  const ingester = start(at, journal);
  ingester.offer(snapshotOf(5));
  await has(journal, 1);
  expect(at.requested).toBe(0);
  at.urls.push(url!);
  ingester.recheck();
  await has(journal, 3);
  expect(await inJournal(journal)).toEqual([5, 0, 1]);
});

it('resumes after a restart', async () => {
  const at = world([0, 1, 2, 3]);
  const disk = memoryDisk();
  const store = openMemoryStore(disk);
  const journal = await openJournal(store, 10_000);
  start(at, journal);
  await has(journal, 4);
  await open.pop()!.close();
  await store.close();
  at.published.push(4, 9);
  const again = await openJournal(openMemoryStore(disk), 10_000);
  expect([again.complete, again.versionLast]).toEqual([3, 3]);
  start(at, again);
  await has(again, 6);
  expect(await inJournal(again)).toEqual([0, 1, 2, 3, 4, 9]);
});

it('rejects snapshots that the log has not signed', async () => {
  const at = world([0, 1]);
  at.listed = {
    ...log,
    signedSnapshot: (version) => ({
      ...log.signedSnapshot(version),
      snapshot: log.signedSnapshot(version + 1).snapshot,
    }),
  };
  const journal = await openJournal(openMemoryStore(), 10_000);
  const ingester = start(at, journal);
  await until('the refusal', () => at.failures.length > 0);
  expect(at.failures[0]).toMatchObject({ code: 'snapshot-mismatch' });
  expect(await inJournal(journal)).toEqual([]);
  at.listed = log;
  ingester.recheck();
  await has(journal, 2);
});

it('reports both sides of a fork and keeps the first', async () => {
  const at = world([0, 1, 2]);
  const journal = await openJournal(openMemoryStore(), 10_000);
  const ingester = start(at, journal);
  await has(journal, 3);
  ingester.offer(snapshotOf(2, other));
  await until('the conflict', () => at.conflicts.length > 0);
  expect(at.conflicts).toEqual([{ known: snapshotOf(2), other: snapshotOf(2, other) }]);
  expect(await inJournal(journal)).toEqual([0, 1, 2]);
});

it('detects a fork when both snapshots arrive together', async () => {
  const journal = await openJournal(openMemoryStore(), 10_000);
  const both = await Promise.all([journal.add([snapshotOf(2)]), journal.add([snapshotOf(2, other)])]);
  expect(both.map(({ added, contradictions }) => [added.length, contradictions.length])).toEqual([
    [1, 0],
    [0, 1],
  ]);
  expect(await inJournal(journal)).toEqual([2]);
});

it('evicts the oldest snapshots and does not ingest them again', async () => {
  const at = world();
  const journal = await openJournal(openMemoryStore(), 10);
  at.urls.pop();
  const ingester = start(at, journal);
  for (let version = 0; version < 60; version++) {
    ingester.offer(snapshotOf(version));
    await has(journal, version + 1);
  }
  const kept = await inJournal(journal);
  expect(kept.length).toBeLessThanOrEqual(20);
  expect(kept.at(-1)).toBe(59);
  expect((await journal.add([snapshotOf(1), snapshotOf(1, other)])).added).toEqual([]);
  expect(await journal.versionBefore(kept[1]!)).toBe(kept[0]);
});

it('backfills and compares older snapshots after a newer one was evicted', async () => {
  const journal = await openJournal(openMemoryStore(), 4);
  await journal.add([snapshotOf(599)]);
  for (let version = 0; version < 20; version++)
    expect((await journal.add([snapshotOf(version)], version)).added).toHaveLength(1);
  expect((await journal.add([snapshotOf(19, other)])).contradictions).toHaveLength(1);
});

it('accepts a backfill that is older than everything it retains, also after a restart', async () => {
  const store = openMemoryStore();
  const journal = await openJournal(store, 2);
  for (let version = 100; version < 110; version++) await journal.add([snapshotOf(version)]);
  expect((await (await openJournal(store, 2)).add([snapshotOf(0)], 0)).added).toHaveLength(1);
});

describe('during a backfill', () => {
  async function blocked(journal: Journal, options: Partial<IngesterOptions>) {
    let release = (): void => undefined;
    const released = new Promise<SignedSnapshot[]>((resolve) => (release = () => resolve([])));
    const at = world();
    const source = { urls: at.urls, published: () => released };
    const ingester = start(at, journal, 10_000, { ...options, source });
    await Promise.resolve();
    return { at, ingester, release };
  }

  it('reports a conflict with the journal at once', async () => {
    const journal = await openJournal(openMemoryStore(), 10_000);
    await journal.add([snapshotOf(2)]);
    const { at, ingester, release } = await blocked(journal, {});
    ingester.offer(snapshotOf(2, other));
    release();
    expect(at.conflicts).toHaveLength(1);
  });
});

it.each(['store-full', 'store-failed', 'store-closed'] as const)(
  'reports gossip as dropped and keeps running after a write fails with %s',
  async (code) => {
    const write = () => Promise.reject(new QedError(code, 'cannot write'));
    const journal = await openJournal({ ...openMemoryStore(), write }, 10_000);
    let dropped = 0;
    const ingester = start(world(), journal, 10_000, { onDropped: () => (dropped += 1) });
    for (const version of [0, 1]) {
      ingester.offer(snapshotOf(version));
      await until('the snapshot is dropped', () => dropped === version + 1);
    }
    expect(ingester.stats().dropped).toBe(2);
  },
);
