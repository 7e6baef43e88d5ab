import { filesOfLog, memoryFiles, type MemoryFiles } from '../../testutils/fakes/memory-files.ts';
import { archivedPayloads } from '../../testutils/fixtures/archived-payloads.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { erasureOf, readersOf, retention, secret } from '../../testutils/fixtures/replay-inputs.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { codeOfPromise as codeOf } from '../../testutils/fixtures/error-code.ts';
import { QedError } from '../base/errors.ts';
import { decodeUtf8, encodeUtf8 } from '../crypto/encoding.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { SKEW_MS } from '../protocol/limits.ts';
import { type PayloadItem } from '../replay/log-source.ts';
import { createArchiver, type ArchiverOptions } from './archiver.ts';
import { chunkPath, decodeChunk, encodeChunk, HEADERS, PAYLOADS } from './chunks.ts';
import { NO_PAYLOADS } from './private-reader.ts';
import { SYNC_STATE, updateState, type SyncState } from './sync-state.ts';
import { auditArchive } from '../../testutils/fixtures/audit-archive.ts';

const [START, lifetimeMs] = [1_000_000, 10_000];
const DUE = START + lifetimeMs + SKEW_MS;
const batches = [
  secret,
  retention({ lifetimeMs }),
  payloadRequest(['default', 'named'], { tenants: [undefined, 'acme'], labels: [[], ['user:1']] }),
  retention({ hold: true }),
  retention({ tenant: 'acme' }),
  retention(),
];
/** The first `early` batches precede the expiry. */
const logWith = (early: number) => signedLog(batches, { timeOf: (index) => (index <= early ? START : DUE) });
const log = logWith(3);
const location = (files: MemoryFiles) => ({ files, hash, log: log.trust.log, now: () => DUE });
const archiver = (files: MemoryFiles, published: number, more?: Partial<ArchiverOptions>) =>
  createArchiver({ ...location(files), source: filesOfLog(log, published), ...more });
const storedIn = async (files: MemoryFiles) =>
  (await archivedPayloads(files, 4)).flatMap((item, version) => (item ? version : []));

it.each([false, true])(
  'deletes expired payloads only once their hold is lifted (state lost: %s)',
  async (losesState) => {
    const files = memoryFiles();
    for (const [published, stored] of [
      [2, []],
      [3, [2, 3]],
      [4, [2, 3]],
      [5, [2, 3]],
      [6, []],
    ] as const) {
      if (losesState) files.content.delete(SYNC_STATE);
      await archiver(files, published).advance();
      expect(await storedIn(files)).toEqual(stored);
    }
    const { payloads } = await auditArchive(location(files));
    expect(payloads).toEqual({ present: 0, erased: 0, expired: 2, withheld: 0 });
  },
);

/** Syncs from a source that appends `later` after the copy, and then serves `faults`. */
async function storedAfterGrowth(later: (typeof batches)[number], faults: Record<string, Fault> = {}) {
  const growing = signedLog([...batches.slice(0, 3), payloadRequest(['last']), later], {
    timeOf: (index) => (index <= 3 ? START : DUE),
  });
  const files = memoryFiles();
  const isCopied = () => files.content.has(SYNC_STATE);
  const note = growing.signedSnapshot(growing.balloon.size - 1).checkpoint;
  async function get(path: string) {
    const fault = isCopied() && faults[path];
    if (!fault) return filesOfLog(growing, isCopied() ? 5 : 4).get(path);
    const text = fault(note, growing.signedSnapshot(growing.balloon.size - 2).checkpoint);
    return text === undefined ? undefined : { bytes: encodeUtf8(text), tag: '' };
  }
  const archived = await archiver(files, 0, {
    source: { ...filesOfLog(growing), get },
    now: () => (isCopied() ? DUE : START),
  }).advance();
  const stored = await storedIn(files);
  expect(archived!.deferredExpiry !== undefined).toBe(stored.length > 0);
  return stored;
}

type Fault = (newest: string, copied: string) => string | undefined;
const withUnknownKey: Fault = (note) =>
  note.replace(/(— \S+ )(.)/, (_, name: string, c) => name + (c === 'A' ? 'B' : 'A'));
const unreachable: Fault = () => {
  throw new QedError('unreachable', 'connection reset');
};

it.each([
  { later: retention({ hold: true }), stored: [2, 3] },
  { later: payloadRequest(['later']), stored: [] },
])('expires nothing if a hold was logged since the sync began: keeps $stored', async ({ later, stored }) => {
  expect(await storedAfterGrowth(later)).toEqual(stored);
});

it.each<[string, Record<string, Fault>]>([
  ['an unreachable checkpoint', { checkpoint: unreachable }],
  ['a missing checkpoint', { checkpoint: () => undefined }],
  ['a malformed checkpoint', { checkpoint: () => 'malformed' }],
  ['a checkpoint of another key', { checkpoint: withUnknownKey }],
  ['an unreachable tile', { 'tile/0/000.p/6': unreachable }],
  ['a next of another key', { checkpoint: (_, copied) => copied, next: withUnknownKey }],
])('expires nothing if %s may hide a hold', async (_, faults) => {
  expect(await storedAfterGrowth(retention({ hold: true }), faults)).toEqual([2, 3]);
});

it('expires payloads of an idle log only after the skew, and with every committed event', async () => {
  const files = memoryFiles();
  let [now, committed] = [0, 0];
  const one = archiver(files, 3, { now: () => now, appliedSize: () => committed });
  for (const [time, size, stored] of [
    [DUE - 1, 4, [2, 3]],
    [DUE, 5, [2, 3]],
    [DUE, 4, []],
  ] as const) {
    [now, committed] = [time, size];
    await one.advance();
    expect(await storedIn(files)).toEqual(stored);
  }
});

it.each([
  { edit: [/"size":\d+/, '"size":99'], published: 6, stored: [] },
  { edit: [/"deadlines":\[\[.*?\]\]/, '"deadlines":[]'], published: 6, stored: [] },
  { edit: [/"size":\d+/, '"size":5'], published: 4, stored: [2, 3] },
] as const)('rebuilds a state that was changed to $edit.1', async ({ edit, published, stored }) => {
  const files = memoryFiles();
  await archiver(files, 3).advance();
  files.content.set(
    SYNC_STATE,
    encodeUtf8(decodeUtf8(files.content.get(SYNC_STATE)!)!.replace(edit[0], edit[1])),
  );
  await archiver(files, published).advance();
  expect(await storedIn(files)).toEqual(stored);
});

it('reports expired payloads that it keeps because the log is idle', async () => {
  const files = memoryFiles();
  expect((await archiver(files, 3, { now: () => DUE - 1 }).advance())?.deferredExpiry).toBeUndefined();
  expect((await archiver(files, 3).advance())?.deferredExpiry).toContain('may lack a hold');
  expect((await archiver(files, 4).advance())?.deferredExpiry).toBeUndefined();
});

it('expires a copy only after its source, although the clock and the last entry are past the expiry', async () => {
  const [source, copy] = [memoryFiles(), memoryFiles()];
  await archiver(source, 6, { now: () => START }).advance();
  expect((await archiver(copy, 0, { source }).advance())?.deferredExpiry).toBeDefined();
  expect(await storedIn(copy)).toEqual([2, 3]);
  await archiver(source, 6).advance();
  await archiver(copy, 0, { source }).advance();
  expect(await storedIn(copy)).toEqual([]);
});

describe('a forged state deletes nothing', () => {
  it.each<[string, (state: SyncState) => unknown]>([
    ['lifting', ({ policies }) => (policies.at(-1)!.hold = false)],
    ['omitting', ({ policies }) => policies.splice(0)],
  ])('by %s a hold', async (_, forge) => {
    const held = signedLog([...batches.slice(0, 4), payloadRequest(['last'])], {
      timeOf: (index) => (index <= 4 ? START : DUE),
    });
    const files = memoryFiles();
    await archiver(files, 0, { source: filesOfLog(held, 4), now: () => START }).advance();
    await updateState(files, (state) => Promise.resolve(void forge(state)));
    await archiver(files, 0, { source: filesOfLog(held) }).advance();
    expect(await storedIn(files)).toEqual([2, 3]);
  });

  it('by omitting the tenant secret', async () => {
    const files = memoryFiles();
    const many = signedLog([secret, payloadRequest(['a', 'b', 'c'], { tenants: ['t', 't', 't'] })]);
    const source = filesOfLog(many, 2, { ...readersOf(() => many), payloads: NO_PAYLOADS });
    await archiver(files, 0, { source: filesOfLog(many, 1) }).advance();
    const earlier = files.content.get('checkpoint')!;
    await archiver(files, 0, { source: filesOfLog(many) }).advance();
    files.content.set('checkpoint', earlier);
    await updateState(files, (state) => Promise.resolve(void (state.secretVersion = null)));
    await archiver(files, 0, { source }).advance();
    expect(await storedIn(files)).toEqual([1, 2, 3]);
  });
});

it('expires the payloads of an idle log after the state was lost', async () => {
  const files = memoryFiles();
  let now = START;
  const one = archiver(files, 3, { now: () => now, appliedSize: () => 4 });
  await one.advance();
  files.content.delete(SYNC_STATE);
  now = DUE;
  await one.advance();
  expect(await storedIn(files)).toEqual([]);
});

it('keeps a malformed payload chunk', async () => {
  const files = memoryFiles();
  await archiver(files, 3).advance();
  const path = chunkPath(PAYLOADS, 0);
  const truncated = files.content.get(path)!.slice(0, -1);
  files.content.set(path, truncated);
  expect(await codeOf(archiver(files, 4).advance())).toBe('archive-damaged');
  expect(files.content.get(path)).toEqual(truncated);
});

it('advances past withheld payloads, reports them on every run, and fills them later', async () => {
  const files = memoryFiles();
  const honest = readersOf(() => log);
  const readers = { ...honest, payloads: NO_PAYLOADS };
  const one = archiver(files, 3, { source: filesOfLog(log, 3, readers), now: () => START });
  for (const from of [0, 4])
    expect(await one.advance()).toMatchObject({ from, size: 4, payloads: { withheld: 2 } });
  readers.payloads = honest.payloads;
  expect(await one.advance()).toMatchObject({ payloads: { withheld: 0 } });
  expect((await archivedPayloads(files, 4))[3]).toMatchObject({ tenant: 'acme', labels: ['user:1'] });
  files.reads.length = 0;
  await one.advance();
  expect(files.reads).toEqual([]);
});

it('completes a copy of the headers with payloads that are held past their expiry', async () => {
  const files = memoryFiles();
  await archiver(files, 4, { scope: 'headers' }).advance();
  expect(await storedIn(files)).toEqual([]);
  await archiver(files, 4).advance();
  expect(await storedIn(files)).toEqual([2, 3]);
});

it.each([
  { runs: [4], withheld: 2 },
  { runs: [3, 4], withheld: 2 },
  { runs: [5], withheld: 2 },
  { runs: [6], withheld: 0 },
])('refetches $withheld held payloads past their expiry after runs $runs', async ({ runs, withheld }) => {
  const held = logWith(4);
  const files = memoryFiles();
  const readers = { ...readersOf(() => held), payloads: NO_PAYLOADS };
  const results = [];
  for (const run of runs)
    results.push(await archiver(files, run, { source: filesOfLog(held, run, readers) }).advance());
  expect(results.at(-1)).toMatchObject({ payloads: { withheld } });
  expect(await archiver(files, 0, { source: filesOfLog(held, runs.at(-1)) }).advance()).toMatchObject({
    payloads: { withheld: 0 },
  });
  expect(await storedIn(files)).toHaveLength(withheld);
});

it('does not add payloads from a source that lacks the later entries of a public copy', async () => {
  const files = memoryFiles();
  await archiver(files, 4, { scope: 'public' }).advance();
  expect(await codeOf(archiver(files, 3).advance())).toBe('busy');
  expect([...files.content.keys()].filter((path) => path.startsWith('private/'))).toEqual([]);
  await archiver(files, 4).advance();
  expect(await archiver(files, 3).advance()).toMatchObject({
    size: 5,
    shortfall: 'log has only 4 of the 5 archived entries: it lags or was rolled back',
  });
});

it('continues an archive whose files exceed its checkpoints only with the same history', async () => {
  const files = memoryFiles();
  await archiver(files, 3).advance();
  const early = ['checkpoint', 'next'].map((path) => [path, files.content.get(path)!] as const);
  await archiver(files, 5).advance();
  for (const [path, bytes] of early) files.content.set(path, bytes);
  const before = new Map(files.content);
  for (const source of [filesOfLog(log, 3), filesOfLog(logWith(4), 6)])
    await expect(archiver(files, 0, { source }).advance()).rejects.toThrow(/beyond its checkpoints/);
  expect(files.content).toEqual(before);
  expect(await archiver(files, 6).advance()).toMatchObject({ from: 4, size: 7 });
});

it('erases from the later chunks after the state and the first chunk were lost', async () => {
  const all = [secret, payloadRequest(['kept']), payloadRequest(['private']), erasureOf(2)];
  const files = memoryFiles();
  const advance = (size: number) =>
    archiver(files, 0, { source: filesOfLog(signedLog(all.slice(0, size))) }).advance();
  for (const size of [2, 3]) await advance(size);
  for (const path of [SYNC_STATE, 'private/payloads/000/0']) files.content.delete(path);
  await advance(4);
  const stored = Buffer.concat([...files.content.values()]);
  expect(['kept', 'private'].filter((text) => stored.includes(text))).toEqual(['kept']);
});

describe('with a missing chunk beyond the checkpoint', () => {
  const all = [secret, payloadRequest(['kept']), payloadRequest(['private']), erasureOf(2)];
  const archiverOf = (files: MemoryFiles, size: number) =>
    archiver(files, 0, { source: filesOfLog(signedLog(all.slice(0, size), { timeOf: () => START })) });

  it('an erasure reaches the later chunks', async () => {
    const files = memoryFiles();
    await archiverOf(files, 1).advance();
    const early = files.content.get('checkpoint')!;
    for (const size of [2, 3]) await archiverOf(files, size).advance();
    files.content.set('checkpoint', early);
    files.content.delete(chunkPath(PAYLOADS, 1));
    const one = archiverOf(files, 4);
    await one.advance();
    const stored = Buffer.concat([...files.content.values()]);
    expect(['kept', 'private'].filter((text) => stored.includes(text))).toEqual(['kept']);
  });
});

it.each<PayloadItem>([{ erasedBy: 1 }, { payload: encodeUtf8('forged'), labels: [] }])(
  'rejects an item at a version that stores no payload (%#)',
  async (item) => {
    const files = memoryFiles();
    const source = filesOfLog(signedLog([secret]));
    await archiver(files, 0, { source }).advance();
    const verify = () => auditArchive(location(files));
    files.content.set(chunkPath(PAYLOADS, 0), encodeChunk(PAYLOADS, [item]));
    await expect(verify()).rejects.toThrow('stores none');
  },
);

it('detects an erased payload although an overlapping chunk has its tombstone', async () => {
  const all = [secret, payloadRequest(['kept', 'private']), erasureOf(2)];
  const files = memoryFiles();
  await archiver(files, 0, { source: filesOfLog(signedLog(all.slice(0, 2))) }).advance();
  const early = files.content.get(chunkPath(PAYLOADS, 0))!;
  await archiver(files, 0, { source: filesOfLog(signedLog(all)) }).advance();
  files.content.set(chunkPath(PAYLOADS, 0), early);
  files.content.set(chunkPath(PAYLOADS, 2), encodeChunk(PAYLOADS, [{ erasedBy: 3 }]));
  await expect(auditArchive({ files, log: log.trust.log })).rejects.toThrow(/still stored/);
});

it.each([
  { name: '1', code: 'archive-damaged' },
  { name: '0.orig', code: 'busy' },
  { name: '3', code: 'busy' },
  { name: '200', code: 'busy' },
])('searches for an erased payload in the unreferenced file $name', async ({ name, code }) => {
  const all = [secret, payloadRequest(['kept', 'private']), erasureOf(2)];
  const [files, source] = [memoryFiles(), filesOfLog(signedLog(all.slice(0, 2)))];
  await archiver(files, 0, { source: filesOfLog(signedLog(all, { timeOf: () => START })) }).advance();
  const verify = () => auditArchive(location(files));
  expect((await verify()).payloads).toMatchObject({ erased: 1, withheld: 0 });
  files.content.set(`private/payloads/000/${name}`, (await source.get(chunkPath(PAYLOADS, 1)))!.bytes);
  expect(await codeOf(verify())).toBe(code);
});

it('keeps another payload that is at an erased version', async () => {
  const all = [secret, payloadRequest(['kept', 'private']), erasureOf(2)];
  const [files, path] = [memoryFiles(), chunkPath(PAYLOADS, 0)];
  const syncing = (size: number) => archiver(files, 0, { source: filesOfLog(signedLog(all.slice(0, size))) });
  await syncing(2).advance();
  const items = decodeChunk(PAYLOADS, files.content.get(path)!)!;
  const moved = encodeChunk(PAYLOADS, items.with(2, { payload: encodeUtf8('only copy'), labels: [] }));
  files.content.set(path, moved);
  expect(await codeOf(syncing(3).advance())).toBe('archive-damaged');
  expect(files.content.get(path)).toEqual(moved);
});

describe('an erasure after the copied checkpoint', () => {
  const all = [secret, payloadRequest(['kept', 'private']), erasureOf(2)];
  const sourceOf = (size: number) => filesOfLog(signedLog(all.slice(0, size), { timeOf: () => START }));
  const [honest, erased] = [sourceOf(2), sourceOf(3)];

  it('justifies no tombstone, because the log could withdraw it', async () => {
    const files = memoryFiles();
    let reads = 0;
    const get = (path: string) => (path === 'checkpoint' && reads++ === 0 ? honest : erased).get(path);
    expect(await archiver(files, 0, { source: { ...erased, get } }).advance()).toMatchObject({
      size: 3,
      payloads: { erased: 0, withheld: 1 },
    });
    await archiver(files, 0, { source: honest }).advance();
    expect((await archivedPayloads(files, 3))[2]).toMatchObject({ payload: encodeUtf8('private') });
  });
});

it.each([[4], [3, 4]])('does not trust the start of a postdated hold (%#)', async (...runs) => {
  const held = signedLog(batches, { timeOf: (index) => (index <= 3 ? START : DUE + SKEW_MS + 1) });
  const [files, readers] = [memoryFiles(), { ...readersOf(() => held), payloads: NO_PAYLOADS }];
  const results = [];
  for (const run of runs)
    results.push(await archiver(files, 0, { source: filesOfLog(held, run, readers) }).advance());
  expect(results.at(-1)).toMatchObject({ payloads: { withheld: 2 } });
});

describe('a repeated copy keeps a true tombstone', () => {
  const all = [secret, payloadRequest(['private']), erasureOf(1)];
  const sourceOf = (size: number) => filesOfLog(signedLog(all.slice(0, size)));
  const advance = (files: MemoryFiles, size: number) =>
    archiver(files, 0, { source: sourceOf(size) }).advance();

  it('that another archiver writes in the meantime', async () => {
    const files = memoryFiles();
    await advance(files, 2);
    files.content.delete(SYNC_STATE);
    const lagging = sourceOf(2);
    async function get(path: string) {
      if (path.startsWith('private/payloads/')) await advance(files, 3);
      return lagging.get(path);
    }
    await archiver(files, 0, { source: { ...lagging, get } }).advance();
    expect((await archivedPayloads(files, 2))[1]).toEqual({ erasedBy: 2 });
  });

  it('at all times, even if the source still has the payload', async () => {
    const files = memoryFiles();
    await advance(files, 3);
    const [early, late] = [sourceOf(2), sourceOf(3)];
    const get = (path: string) => (path === 'private/payloads/000/0' ? early : late).get(path);
    files.content.delete(SYNC_STATE);
    const written: string[] = [];
    const watched = memoryFiles({ content: files.content, onPut: (path) => void written.push(path) });
    await archiver(watched, 0, { source: { ...late, get } }).advance();
    expect(written).not.toContain(chunkPath(PAYLOADS, 0));
  });
});

it.each([
  { erasedBy: 3, present: 1, withheld: 0 },
  { erasedBy: 99, present: 0, withheld: 1 },
])(
  'does not trust a planted tombstone that names version $erasedBy',
  async ({ erasedBy, present, withheld }) => {
    const all = [secret, payloadRequest(['kept', 'private']), erasureOf(2)];
    const files = memoryFiles();
    files.content.set(chunkPath(PAYLOADS, 0), encodeChunk(PAYLOADS, [undefined, { erasedBy }]));
    const advance = () => archiver(files, 0, { source: filesOfLog(signedLog(all)) }).advance();
    expect(await advance()).toMatchObject({ payloads: { present } });
    expect(await advance()).toMatchObject({ payloads: { withheld } });
  },
);

describe.each(['erasure', 'expiry'])('a chunk that is rewritten for an %s', (cause) => {
  const all = [
    secret,
    retention({ tenant: 'acme', lifetimeMs }),
    payloadRequest(['erased', 'kept', 'private', 'last'], {
      tenants: [undefined, 'other', cause === 'expiry' ? 'acme' : undefined, undefined],
      labels: [[], ['user:1'], [], []],
    }),
    erasureOf(2),
    cause === 'expiry' ? payloadRequest(['later']) : erasureOf(4),
  ];
  const timeOf = (index: number) => (index <= 4 ? START : DUE);
  const [early, full] = [signedLog(all.slice(0, 4), { timeOf }), signedLog(all, { timeOf })];
  const path = chunkPath(PAYLOADS, 0);
  const later = (files: MemoryFiles) => archiver(files, 0, { source: filesOfLog(full) });
  const textsIn = (files: MemoryFiles) =>
    ['kept', 'private', 'last'].filter((text) => Buffer.from(files.content.get(path)!).includes(text));
  const changed = (version: number, item: object | undefined) => (items: readonly PayloadItem[]) =>
    items.map((old, i) => (i === version ? item && ({ ...old, ...item } as PayloadItem) : old));

  async function archivedWith(damage: (items: readonly PayloadItem[]) => readonly PayloadItem[]) {
    const files = memoryFiles();
    await archiver(files, 0, { source: filesOfLog(early), now: () => START }).advance();
    const intact = files.content.get(path)!;
    return { files, intact, bytes: encodeChunk(PAYLOADS, damage(decodeChunk(PAYLOADS, intact)!)) };
  }

  describe.each([
    ['a wrong payload', changed(3, { payload: encodeUtf8('kelp') })],
    ['a wrong label name', changed(3, { labels: ['user:2'] })],
    ['a wrong tenant name', changed(3, { tenant: 'otter' })],
    ['a missing payload', changed(3, undefined)],
    ['a false tombstone', changed(3, { erasedBy: 6 })],
    ['a tombstone beyond the log', changed(2, { erasedBy: 99 })],
    ['a missing last item', (items: readonly PayloadItem[]) => items.slice(0, 5)],
  ])('with %s', (_kind, damage) => {
    it('is kept if only the response was corrupt', async () => {
      const { files, intact, bytes } = await archivedWith(damage);
      async function get(name: string) {
        const file = await files.get(name);
        return file && name === path ? { ...file, bytes } : file;
      }
      expect(await codeOf(later({ ...files, get }).advance())).toBe('archive-damaged');
      expect(files.content.get(path)).toEqual(intact);
      await later(files).advance();
      expect(textsIn(files)).toEqual(['kept', 'last']);
    });
  });
});

it('fetches a held payload again that is missing from a rewritten chunk', async () => {
  const held = signedLog(
    [...batches.slice(0, 3), retention({ tenant: 'acme', hold: true }), payloadRequest(['last'])],
    {
      timeOf: (index) => (index <= 4 ? START : DUE),
    },
  );
  const [files, path] = [memoryFiles(), chunkPath(PAYLOADS, 0)];
  await archiver(files, 0, { source: filesOfLog(held, 4), now: () => START }).advance();
  const items = decodeChunk(PAYLOADS, files.content.get(path)!)!;
  files.content.set(path, encodeChunk(PAYLOADS, items.with(3, undefined)));
  const one = archiver(files, 0, { source: filesOfLog(held) });
  await one.advance();
  await one.advance();
  expect(await storedIn(files)).toEqual([3]);
});

it('does not drop a payload that the source lacks because of a corrupt response', async () => {
  const files = memoryFiles();
  const one = signedLog([secret, payloadRequest(['kept'])]);
  await archiver(files, 0, { source: filesOfLog(one) }).advance();
  files.content.delete(SYNC_STATE);
  async function get(path: string) {
    const file = await files.get(path);
    const bytes = encodeChunk(PAYLOADS, [undefined, { payload: encodeUtf8('kelp'), labels: [] }]);
    return file && path === chunkPath(PAYLOADS, 0) ? { ...file, bytes } : file;
  }
  const source = filesOfLog(one, 2, { ...readersOf(() => one), payloads: NO_PAYLOADS });
  expect(await codeOf(archiver({ ...files, get }, 0, { source }).advance())).toBe('archive-damaged');
  expect((await archivedPayloads(files, 2))[1]).toMatchObject({ payload: encodeUtf8('kept') });
});

it('does not write back corrupt headers that lie outside the copied range', async () => {
  const [files, path] = [memoryFiles(), chunkPath(HEADERS, 0)];
  const one = signedLog([secret, payloadRequest(['first']), payloadRequest(['second'])]);
  await archiver(files, 0, { source: filesOfLog(one) }).advance();
  const intact = files.content.get(path)!;
  await updateState(files, (state) => Promise.resolve(void (state.size = 2)));
  const bytes = encodeChunk(HEADERS, decodeChunk(HEADERS, intact)!.toReversed());
  async function get(name: string) {
    const file = await files.get(name);
    return file && name === path ? { ...file, bytes } : file;
  }
  const sync = archiver({ ...files, get }, 0, { source: filesOfLog(one) }).advance();
  expect(await codeOf(sync)).toBe('archive-damaged');
  expect(files.content.get(path)).toEqual(intact);
});
