// Columns speed up a search, never change its result, and never outlive their payloads. No log here
// has an archive, so whatever works on an evicted segment works while the archive is down.
import { createFakeDisk } from '../../../../testutils/fakes/fake-disk.ts';
import { countOf, decodeColumnFile } from '../../../../testutils/fixtures/column-files.ts';
import { rowOf } from '../../../../testutils/fixtures/column-rows.ts';
import { decodeColumns } from '../../../../testutils/fixtures/decode-columns.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { payloadRequest, recordBytes, requestOf, withScope } from '../../../../testutils/fixtures/records.ts';
import { SEGMENTS } from '../../../../testutils/fixtures/segments.ts';
import {
  append,
  erasureRequest,
  retentionRequest,
  secretRequest,
  START,
} from '../../../../testutils/fixtures/test-state.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { chainIdOf } from '../../../core/protocol/proofs/chain-query.ts';
import { openStateMachine } from '../../state/open-state-machine.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { sourceOf } from '../columns/format.ts';
import { memoryDisk, openMemoryStore } from '../memory.ts';
import { diskFiles } from '../segments/disk-files.ts';
import { type SegmentFiles } from '../segments/types.ts';
import { buildContent, inlineJobs, type ColumnJobs, type JobName } from './jobs.ts';

const HOUR = 3_600_000;
const NONE = { erased: 0, expired: 0, notStored: 0, withheld: 0 };
/** The version of an event with a name and a value of its own, by the kind of its segment. */
const SECRETS = { evicted: 100, sealed: 300, open: 550 };
const PLACES = Object.entries(SECRETS);
const eventAt = (n: number) =>
  JSON.stringify({
    kind: 'login',
    n,
    ...(Object.values(SECRETS).includes(n) && { [`name${n}`]: `value${n}` }),
  });

interface Hooks {
  onRead?: ((length: number) => void) | undefined;
  afterJob?: ((name: JobName) => Promise<void> | void) | undefined;
  /** Before each write or removal of a column file, and in the middle of each write. */
  onChange?: (() => void) | undefined;
}

async function open(disk = createFakeDisk(), db = memoryDisk()) {
  const hooks: Hooks = {};
  const jobs: JobName[] = [];
  const plain = diskFiles(disk, SEGMENTS);
  const files: SegmentFiles = {
    ...plain,
    readSync(name, position, length) {
      hooks.onRead?.(length);
      return plain.readSync(name, position, length);
    },
    async write(name, position, bytes) {
      if (name.endsWith('.columns')) {
        hooks.onChange?.();
        await plain.write(name, position, bytes.subarray(0, -10));
        hooks.onChange?.();
      }
      await plain.write(name, position, bytes);
    },
    async remove(name) {
      if (name.endsWith('.columns')) hooks.onChange?.();
      await plain.remove(name);
    },
  };
  const inline = inlineJobs(files);
  const run: ColumnJobs['run'] = async (name, input, signal) => {
    const output = await inline.run(name, input, signal);
    jobs.push(name);
    await hooks.afterJob?.(name);
    return output;
  };
  const columnJobs = () => ({ ...inline, run });
  const state = await openStateMachine({
    store: openMemoryStore(db),
    files,
    columnJobs,
    tables: [],
    segmentLength: 256,
    hash,
  });
  const paths = async (suffix = '.columns') =>
    (await disk.list(SEGMENTS))
      .filter((name) => name.endsWith(suffix))
      .sort()
      .map((name) => `${SEGMENTS}/${name}`);
  return {
    state,
    disk,
    hooks,
    plain,
    paths,
    fill: (end: number) =>
      append(state, payloadRequest(versionsFrom(state.balloon.size, end - state.balloon.size).map(eventAt))),
    async build() {
      await state.sealed.seal();
      await state.columns.files.tidy(START + HOUR);
      await state.columns.builder.buildSealed();
      await state.columns.builder.buildLag(1);
    },
    /** The number of matches, and whether payloads were read for it. */
    search: async (query = 'kind=login') => {
      jobs.length = 0;
      return [
        await countOf(state, query),
        jobs.some((name) => name !== 'answerColumns') ? 'scan' : 'columns',
      ];
    },
    unreadable: (owner?: { tenant?: string; label?: string }, now = START) =>
      state.search.unreadable(
        { first: 0, end: state.balloon.size },
        { now, chain: owner && chainIdOf(hash, { label: owner.label }, state.tenantOf(owner.tenant)) },
      ),
    /** What the column files have of a secret. */
    revealed: async (n: number) =>
      (await paths())
        .flatMap((path) => decodeColumnFile(disk.contents(path)).texts)
        .filter((text) => text === `name${n}` || text === `value${n}`),
    /** The arguments of `open` for what kill -9 would leave now. */
    killed: () =>
      [
        disk.restart('written', seededRandom(1)),
        { values: new Map(db.values), undo: [], holder: undefined },
      ] as Disks,
  };
}

type Disks = [ReturnType<typeof createFakeDisk>, ReturnType<typeof memoryDisk>];

/** A retention policy and 599 events, in two sealed segments and the open one. */
async function filled(lifetimeMs = 0) {
  const log = await open();
  await append(log.state, retentionRequest({ lifetimeMs }));
  await log.fill(600);
  await log.state.sealed.seal();
  return log;
}

async function built(lifetimeMs = 0) {
  const log = await filled(lifetimeMs);
  await log.build();
  return log;
}

it('scans until the columns are built, and keeps them across a restart', async () => {
  const log = await filled();
  expect([await log.search(), log.state.columns.builder.backlog().length]).toEqual([[599, 'scan'], 2]);
  await log.build();
  const { search, state, disk, paths } = await open(...log.killed());
  expect([await search(), state.columns.builder.backlog()]).toEqual([[599, 'columns'], []]);
  expect(state.columns.files.bytes).toBe(
    (await paths()).reduce((sum, path) => sum + disk.contents(path).length, 0),
  );
});

it('keeps few files for a growing segment, and one once it is sealed', async () => {
  const log = await open();
  for (let end = 8; end < 256; end += 8) {
    await log.fill(end);
    await log.build();
    expect((await log.paths()).length).toBeLessThanOrEqual(5);
    expect(await log.search()).toEqual([end, 'columns']);
  }
  await log.fill(256);
  await log.state.sealed.seal();
  await log.build();
  expect([await log.search(), (await log.paths()).length]).toEqual([[256, 'columns'], 1]);
});

it('bounds a build of the open segment by bytes', async () => {
  const log = await open();
  for (let i = 0; i < 12; i++) await append(log.state, payloadRequest([`large ${'x'.repeat(900_000)} ${i}`]));
  await log.build();
  expect([await countOf(log.state, 'large'), (await log.paths()).length]).toEqual([12, 2]);
});

it('deletes the columns of events that a crash has lost, when it opens', async () => {
  const log = await built();
  const [, db] = log.killed();
  await log.fill(610);
  await log.build();
  const { paths, search } = await open(log.killed()[0], db);
  expect([(await log.paths()).length, (await paths()).length]).toEqual([4, 3]);
  expect(await search()).toEqual([599, 'columns']);
});

it('builds nothing without room on the disk', async () => {
  const { state, paths } = await filled();
  const { builder } = state.columns;
  const options = { hasRoom: (bytes: number) => bytes < 100 };
  await builder.buildSealed(options);
  await builder.buildLag(1, options);
  expect([await paths(), builder.backlog().length]).toEqual([[], 2]);
  builder.retryFailed();
  await builder.buildSealed();
  expect(builder.backlog()).toEqual([]);
});

it('gives the same answers after any damage, and rebuilds the file', async () => {
  const log = await built();
  await append(log.state, erasureRequest(5));
  await log.state.maintenance.removeErased();
  await log.state.sealed.seal();
  const [path] = await log.paths();
  const places = 40;
  const flips = versionsFrom(0, places).map((i) => (bytes: Uint8Array) => {
    const at = Math.floor((i * bytes.length) / places);
    return bytes.with(at, bytes[at]! ^ 1);
  });
  for (const damage of [...flips, (bytes: Uint8Array) => bytes.subarray(0, -1), () => new Uint8Array()]) {
    const [disk, db] = log.killed();
    disk.corrupt(path!, damage);
    const copy = await open(disk, db);
    expect([await countOf(copy.state, 'kind=login'), await copy.unreadable()]).toEqual([
      598,
      { ...NONE, erased: 1 },
    ]);
    await copy.build();
    expect(await copy.search()).toEqual([598, 'columns']);
  }
});

it.each(PLACES)('masks an erased event at once, and purges it from the %s segment', async (_, n) => {
  const log = await built();
  const { state } = log;
  const erasure = withScope(state, erasureRequest(n));
  expect(await state.sealed.evict(state.sealed.at(0)!)).toBe(true);
  expect(await log.search(`value${n}`)).toEqual([1, 'columns']);
  const payload = recordBytes({ time: START, requests: [erasure] }, state.count);
  await state.applyAll([{ index: state.position + 1, payload }]);
  for (const revealed of [[`name${n}`, `value${n}`], []]) {
    expect([await log.search(`value${n}`), await log.search()]).toEqual([
      [0, 'columns'],
      [598, 'columns'],
    ]);
    expect([await log.revealed(n), await log.unreadable()]).toEqual([revealed, { ...NONE, erased: 1 }]);
    await state.maintenance.removeErased();
  }
});

it.each([
  ['buildSealed', SECRETS.sealed],
  ['buildPacked', SECRETS.open],
])('writes nothing of an event that is purged during %s', async (job, n) => {
  const log = await filled();
  log.hooks.afterJob = async (name) => {
    if (!name.startsWith(job) || log.state.payloads.erasedBy(n)) return;
    await append(log.state, erasureRequest(n));
    await log.state.maintenance.removeErased();
  };
  await log.build();
  expect([await log.revealed(n), await log.search()]).toEqual([[], [598, 'columns']]);
});

it('writes nothing of events that expire during a build', async () => {
  const log = await filled(HOUR);
  log.hooks.afterJob = () => log.state.maintenance.expire(START + HOUR);
  await log.build();
  // The other sealed segment had to be settled again.
  await log.build();
  expect([await log.revealed(SECRETS.sealed), await log.unreadable()]).toEqual([
    [],
    { ...NONE, expired: 599 },
  ]);
});

it('purges after kill -9 at every step of a build and of a purge', async () => {
  const log = await filled();
  const crashes: Disks[] = [];
  log.hooks.onChange = () => crashes.push(log.killed());
  await log.build();
  await append(log.state, erasureRequest(300, 550));
  await log.state.maintenance.removeErased();
  expect(crashes).toHaveLength(12);
  for (const crash of crashes) {
    const { state, revealed } = await open(...crash);
    if (!state.payloads.erasedBy(300)) await append(state, erasureRequest(300, 550));
    await state.maintenance.removeErased();
    expect([await revealed(300), await revealed(550), await countOf(state, 'kind=login')]).toEqual([
      [],
      [],
      348,
    ]);
  }
});

it('finishes a purge only when the old columns are gone', async () => {
  const log = await built();
  await append(log.state, erasureRequest(300));
  log.hooks.onChange = () => {
    throw new Error('the disk fails');
  };
  await expect(log.state.maintenance.removeErased()).rejects.toThrow('the disk fails');
  log.hooks.onChange = undefined;
  await log.state.maintenance.removeErased();
  expect([await log.revealed(300), await log.search()]).toEqual([[], [598, 'scan']]);
});

it.each(['erasure', 'expiry'])('revises columns that have missed an %s', async (cause) => {
  const log = await built(HOUR);
  const old = (await log.paths()).map(
    (path) => [path.slice(SEGMENTS.length + 1), log.disk.contents(path)] as const,
  );
  if (cause === 'erasure') await append(log.state, erasureRequest(300));
  else await log.state.maintenance.expire(START + HOUR);
  await log.state.maintenance.removeErased();
  for (const path of await log.paths()) await log.disk.remove(path);
  for (const [name, bytes] of old) await log.plain.write(name, 0, bytes);
  expect(await log.revealed(300)).toHaveLength(2);
  const copy = await open(...log.killed());
  await copy.build();
  expect(await copy.revealed(300)).toEqual([]);
});

it('expires the rows of every kind of segment, unless they are held', async () => {
  const log = await built(HOUR);
  const { maintenance, sealed } = log.state;
  await sealed.evict(sealed.at(0)!);
  expect(maintenance.isExpiryDue(START + HOUR - 1)).toBe(false);
  await append(log.state, retentionRequest({ lifetimeMs: HOUR, hold: true }));
  await maintenance.expire(START + HOUR);
  expect([await log.search(), maintenance.isExpiryDue(START + HOUR)]).toEqual([[599, 'columns'], false]);
  await append(log.state, retentionRequest({ lifetimeMs: HOUR }));
  await maintenance.expire(START + HOUR);
  expect([await log.search(), await log.unreadable()]).toEqual([[0, 'columns'], { ...NONE, expired: 599 }]);
  for (const [, n] of PLACES) expect(await log.revealed(n)).toEqual([]);
  expect(maintenance.isExpiryDue(START + HOUR)).toBe(false);
});

it('keeps the rows of every kind of segment under a longer lifetime, until that ends', async () => {
  const log = await built(HOUR);
  const { maintenance, sealed } = log.state;
  await sealed.evict(sealed.at(0)!);
  const keepUntil = START + 3 * HOUR;
  await append(log.state, retentionRequest({ lifetimeMs: 3 * HOUR, keepUntil }));
  await maintenance.expire(START + HOUR);
  expect([await log.search(), maintenance.isExpiryDue(keepUntil - 1)]).toEqual([[599, 'columns'], false]);
  await maintenance.expire(keepUntil);
  expect([await log.search(), await log.unreadable()]).toEqual([[0, 'columns'], { ...NONE, expired: 599 }]);
  for (const [, n] of PLACES) expect(await log.revealed(n)).toEqual([]);
});

it.each([100, 300, 550])('keeps only the rows before version %i, where an extension ends', async (before) => {
  const log = await built(HOUR);
  const { maintenance, sealed } = log.state;
  await sealed.evict(sealed.at(0)!);
  const until = START + 3 * HOUR;
  await append(log.state, retentionRequest({ keepUntil: until, extensions: [{ before, until }] }));
  await maintenance.expire(START + HOUR);
  expect([await log.search(), await log.unreadable()]).toEqual([
    [before - 1, 'columns'],
    { ...NONE, expired: 600 - before },
  ]);
});

it.each([100, 300, 550])('extends only the rows from version %i on, which had not expired', async (first) => {
  const log = await open();
  await append(log.state, retentionRequest({ lifetimeMs: HOUR }));
  await append(log.state, payloadRequest(versionsFrom(1, first - 1).map(eventAt)), START + 1);
  // All events share their files, and so their deadlines.
  await append(log.state, payloadRequest(versionsFrom(first, 600 - first).map(eventAt)), START + 3);
  await log.build();
  const { maintenance, sealed } = log.state;
  await sealed.evict(sealed.at(0)!);
  const until = START + 3 * HOUR;
  const raise = retentionRequest({ keepUntil: until, extensions: [{ before: 600, until }] });
  await append(log.state, raise, START + HOUR + 2);
  await maintenance.expire(START + 2 * HOUR);
  expect([await log.search(), await log.unreadable(undefined, START + 2 * HOUR)]).toEqual([
    [600 - first, 'columns'],
    { ...NONE, expired: first - 1 },
  ]);
});

it('counts lost payloads as withheld, and finds them once they are restored', async () => {
  const log = await built();
  const { state } = log;
  const { rows } = await state.payloads.page(1, 256, Infinity);
  log.disk.corrupt(`${SEGMENTS}/${state.sealed.at(0)!.payloads[0]!.name}`, (bytes) =>
    bytes.with(5, ~bytes[5]!),
  );
  await state.maintenance.discardDamaged(1);
  const withheld = (await state.payloads.missing(0, Infinity)).length;
  expect(withheld).toBeGreaterThan(0);
  expect([await countOf(state, 'kind=login'), await log.unreadable()]).toEqual([
    599 - withheld,
    { ...NONE, withheld },
  ]);
  state.maintenance.add(rows.map((row) => ({ ...row, time: START, expiresAt: 0 })));
  expect([await log.search(), await log.unreadable()]).toEqual([[599, 'scan'], NONE]);
  await state.sealed.seal();
  await log.build();
  expect(await log.search()).toEqual([599, 'columns']);
});

it('counts only the unreadable events of the scope, with and without columns', async () => {
  const log = await open();
  await append(log.state, secretRequest);
  await append(log.state, payloadRequest(['a', 'b'], { tenants: ['acme', 'acme'], labels: [['mine'], []] }));
  await append(log.state, requestOf({ eventDigests: hash.digest(Uint8Array.of(1)) }));
  await append(log.state, erasureRequest(1, 2, 'acme'));
  const scopes = [undefined, {}, { tenant: 'acme' }, { tenant: 'acme', label: 'mine' }, { tenant: 'other' }];
  const expected = [{ erased: 2, notStored: 1 }, { notStored: 1 }, { erased: 2 }, { erased: 1 }, {}];
  for (let pass = 0; pass < 2; pass++) {
    const counts = await Promise.all(scopes.map((scope) => log.unreadable(scope)));
    expect(counts).toEqual(expected.map((some) => ({ ...NONE, ...some })));
    await log.build();
  }
});

it.each([
  ['acme', undefined],
  ['other', 'mine'],
])('scans no sealed payload outside the tenant %s and the label %s', async (tenant, label) => {
  const log = await open();
  const random = seededRandom(1);
  const opaque = Uint8Array.from({ length: 70_000 }, () => random.below(256));
  await append(log.state, secretRequest);
  await append(
    log.state,
    payloadRequest(['a', opaque], { tenants: [tenant, 'other'], labels: [['mine'], []] }),
  );
  await log.fill(300);
  await log.state.sealed.seal();
  const chain = chainIdOf(hash, { label }, log.state.tenantOf(tenant));
  const scope = { first: 0, end: 256, tenantId: encodeHex(chain.tenantId), label, chain };
  for (let pass = 0; pass < 2; pass++) {
    let bytes = 0;
    log.hooks.onRead = (length) => (bytes += length);
    expect(await countOf(log.state, '', { scope })).toBe(1);
    expect(bytes).toBeLessThan(opaque.length);
    await log.build();
  }
});

it('ends a full file after the last event that its columns have', () => {
  const events = [10, 12, 14].map((version) => {
    const row = rowOf(version, String(version).repeat(5_000));
    return { ...row, stored: row };
  });
  const plan = { first: 10, end: 20, isSealed: true, seed: 1 };
  const coverageOf = (fileBytes: number) => {
    const { origin, columns } = buildContent(plan, events, () => undefined, {
      memoryBytes: 40_000,
      fileBytes,
    });
    return [origin.end, decodeColumns(sourceOf(plan.seed, columns)).versions];
  };
  expect(coverageOf(1)).toEqual([13, [10, 12]]);
  expect(coverageOf(Infinity)).toEqual([20, [10, 12, 14]]);
});
