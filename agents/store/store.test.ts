// Tests the snapshot store through its API, in memory and on disk.
import pino from 'pino';
import { RESPONSE_BYTES_MAX } from '../../src/core/base/http/transport.ts';
import { splitView } from '../../src/core/verify/evidence/evidence.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { addSignatures } from '../../src/core/crypto/note.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { type App } from '../../src/server/http-toolkit/create-server.ts';
import { rowKey } from '../../src/server/storage/numbered-rows.ts';
import { openLevelStore } from '../../src/server/storage/level.ts';
import { openMemoryStore } from '../../src/server/storage/memory.ts';
import { type Store } from '../../src/server/storage/store.ts';
import { buildStoreApi, createStoreMetrics } from './api.ts';
import { openSnapshotDatabase, type SnapshotDatabase, type SnapshotDatabaseOptions } from './database.ts';
import { trustKey } from '../../src/core/verify/trust.ts';
import { audit } from '../auditor/one-shot/audit.ts';
import { verifyEvidence } from '../../src/core/verify/evidence/verify.ts';
import { filesOfLog } from '../../testutils/fakes/memory-files.ts';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { NATIVE, signedLog, witness, type SignedLog } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';

const random = seededRandom(5);
const digests = Array.from({ length: 12 }, () => random.bytes(32));
const pairs = (list: readonly Uint8Array[]): Uint8Array[][] =>
  list.flatMap((one, i) => (i % 2 ? [[list[i - 1]!, one]] : []));
const log = signedLog(pairs(digests));
const twoFaced = signedLog(pairs(digests.map((one, i) => (i < 6 ? one : random.bytes(32)))));
const impostor = signedLog(pairs(digests), { seed: 3 });
/** Ends of batches: 1, 3, 5, … */
const snapshotOf = (version: number, of: SignedLog = log): SignedSnapshot =>
  parseSignedSnapshot(of.signedSnapshot(version));

interface Served {
  readonly app: App;
  readonly database: SnapshotDatabase;
}

const served: Served[] = [];
afterEach(async () => {
  for (const { app, database } of served.splice(0)) {
    await app.close();
    await database.close();
  }
});

async function open(
  options: Partial<SnapshotDatabaseOptions> & { readonly apiKey?: string } = {},
  store: Store = openMemoryStore(),
): Promise<Served> {
  const database = await openSnapshotDatabase({ store, trust: log.trust, ...options });
  const keys = options.apiKey === undefined ? [] : [singleKey(options.apiKey)];
  const app = await buildStoreApi(
    {
      database,
      access: () => ({ keys }),
      logger: pino({ level: 'silent' }),
    },
    createStoreMetrics(database),
  );
  const one = { app, database };
  served.push(one);
  return one;
}

async function post(
  { app }: Served,
  url: string,
  body: unknown,
  headers = {},
): Promise<{ status: number; json: unknown }> {
  const payload = typeof body === 'string' ? body : JSON.stringify(body);
  const response = await app.inject({
    method: 'POST',
    url,
    payload,
    headers: { 'content-type': 'application/json', ...headers },
  });
  return { status: response.statusCode, json: response.json() };
}

async function get({ app }: Served, url: string): Promise<{ status: number; json: unknown }> {
  const response = await app.inject({ method: 'GET', url });
  return { status: response.statusCode, json: response.json() };
}

const batch = (versions: readonly number[], previous?: number | null, of = log) => ({
  snapshots: versions.map((version) => of.signedSnapshot(version)),
  ...(previous === undefined ? {} : { previous }),
});

it('stores delivered snapshots and returns them unchanged', async () => {
  const store = await open();
  expect(await post(store, '/batch', batch([1, 3]))).toEqual({ status: 200, json: { stored: 2, known: 0 } });
  expect(await post(store, '/batch', batch([3, 5, 7]))).toEqual({
    status: 200,
    json: { stored: 2, known: 1 },
  });
  expect((await store.app.inject('/count')).body).toBe('4');
  for (const [requested, version] of [
    [0, 1],
    [1, 1],
    [2, 3],
    [7, 7],
  ] as const) {
    expect(await get(store, `/snapshot?v=${requested}`)).toEqual({
      status: 200,
      json: log.signedSnapshot(version),
    });
  }
  expect(await get(store, '/snapshots?from=2&limit=2')).toEqual({
    status: 200,
    json: { snapshots: [log.signedSnapshot(3), log.signedSnapshot(5)] },
  });
  expect(await get(store, '/snapshot?v=8')).toMatchObject({ status: 404, json: { code: 'version-unknown' } });
});

it('serves its newest checkpoint, or says that it has none', async () => {
  const store = await open();
  expect(await get(store, '/checkpoint')).toMatchObject({
    status: 404,
    json: { code: 'not-found', message: 'there is no snapshot yet' },
  });
  await post(store, '/batch', batch([1, 3]));
  expect((await store.app.inject('/checkpoint')).body).toBe(snapshotOf(3).checkpoint);
});

it('keeps the first snapshot of a version, and both sides of a conflict', async () => {
  const store = await open();
  await post(store, '/batch', batch([5, 7]));
  for (let i = 0; i < 2; i++) {
    expect(await post(store, '/batch', batch([7, 9], 5, twoFaced))).toMatchObject({
      status: 409,
      json: { code: 'snapshot-conflict' },
    });
  }
  expect(await get(store, '/snapshot?v=7')).toMatchObject({ json: log.signedSnapshot(7) });
  expect(await get(store, '/snapshot?v=9')).toMatchObject({ json: twoFaced.signedSnapshot(9) });
  expect(await get(store, '/conflicts')).toMatchObject({
    json: { conflicts: [{ version: 7, stored: log.signedSnapshot(7), refused: twoFaced.signedSnapshot(7) }] },
  });
  expect(await store.database.conflicts()).toHaveLength(1);
  expect(store.database.stats().conflicts).toBe(1);
});

it('lists no more conflicts than a monitor can read', async () => {
  const store = await open();
  for (const version of [7, 9, 11]) {
    for (const one of [snapshotOf(version), snapshotOf(version, twoFaced)])
      await store.database.add(
        [{ ...one, checkpoint: `${one.checkpoint}— x ${'A'.repeat(800_000)}\n` }],
        null,
      );
  }
  const { rawPayload, json } = await store.app.inject({ method: 'GET', url: '/conflicts' });
  expect(rawPayload.length).toBeLessThanOrEqual(RESPONSE_BYTES_MAX);
  expect(json()).toMatchObject({ conflicts: [{ version: 7 }, { version: 9 }] });
});

it('keeps both sides of a conflict after the stored snapshot is evicted', async () => {
  const store = await open({ snapshotsMax: 1 });
  await post(store, '/batch', batch([7]));
  await post(store, '/batch', batch([7, 9], 5, twoFaced));
  expect(await get(store, '/conflicts')).toMatchObject({
    json: { conflicts: [{ version: 7, stored: log.signedSnapshot(7), refused: twoFaced.signedSnapshot(7) }] },
  });
  expect(await store.database.conflicts()).toHaveLength(1);
});

it('treats a snapshot with added cosignatures as a duplicate', async () => {
  const store = await open();
  const { snapshot, audit, checkpoint } = log.signedSnapshot(1);
  const head = { origin: log.trust.log.name, size: 2, root: snapshotOf(1).snapshot.historyDigest };
  const cosigned = addSignatures(checkpoint, witness(4).cosign(head, 1_700_000_000));
  await post(store, '/batch', batch([1]));
  expect(await post(store, '/batch', { snapshots: [{ snapshot, audit, checkpoint: cosigned }] })).toEqual({
    status: 200,
    json: { stored: 0, known: 1 },
  });
});

it('rejects a snapshot that could make a page too large for monitors', async () => {
  const store = await open();
  const one = log.signedSnapshot(1);
  const padded = { ...one, checkpoint: `${one.checkpoint}— x ${'A'.repeat(16_000)}\n` };
  expect(await post(store, '/batch', { snapshots: [padded] })).toMatchObject({ status: 413 });
  expect(store.database.stats().snapshots).toBe(0);
});

it('lists gaps until they are filled', async () => {
  const store = await open();
  await post(store, '/batch', batch([1], null));
  await post(store, '/batch', batch([5, 9], 3));
  expect(await get(store, '/gaps')).toEqual({ status: 200, json: { gaps: [{ missing: 3, before: 5 }] } });
  await post(store, '/batch', batch([3], 1));
  expect(await get(store, '/gaps')).toEqual({ status: 200, json: { gaps: [] } });
});

it('rejects a whole batch if one snapshot is invalid', async () => {
  const store = await open();
  const forged = { ...log.signedSnapshot(3), snapshot: log.signedSnapshot(5).snapshot };
  const cases: readonly [unknown, number, string][] = [
    [{ snapshots: [log.signedSnapshot(1), forged] }, 422, 'snapshot-mismatch'],
    [{ snapshots: [log.signedSnapshot(1), impostor.signedSnapshot(3)] }, 422, 'note-unsigned'],
    [{ snapshots: [log.signedSnapshot(1), { ...log.signedSnapshot(3), more: 1 }] }, 422, 'proof-malformed'],
    [{ snapshots: Array.from({ length: 1_001 }, () => 1) }, 400, 'bad-request'],
    [{ ...batch([1]), previous: -1 }, 400, 'bad-request'],
    [{ ...batch([1]), more: 1 }, 400, 'bad-request'],
    ['{', 400, 'bad-request'],
    [`[${'['.repeat(20)}${']'.repeat(20)}]`, 400, 'bad-request'],
  ];
  for (const [body, status, code] of cases) {
    expect(await post(store, '/batch', body)).toMatchObject({ status, json: { code } });
  }
  expect(store.database.stats().snapshots).toBe(0);
});

it('requires a configured API key and rejects malformed requests', async () => {
  const store = await open({ apiKey: 'secret' });
  for (const headers of [{}, { 'api-key': 'wrong' }])
    expect(await post(store, '/batch', batch([1]), headers)).toMatchObject({
      status: 401,
      json: { hint: expect.stringContaining('QED_STORE_KEY') as string },
    });
  expect(await post(store, '/batch', batch([1]), { 'api-key': 'secret' })).toMatchObject({ status: 200 });
  expect(await post(store, '/alert', {})).toMatchObject({ status: 401 });
  for (const url of [
    '/snapshot',
    '/snapshot?v=01',
    '/snapshot?v=-1',
    '/snapshot?v=1e3',
    '/snapshots?limit=257',
    '/snapshots?from=x',
    '/snapshots?form=1',
  ]) {
    expect((await get(store, url)).status).toBe(400);
  }
});

it('retains the newest alerts', async () => {
  const store = await open({ alertsMax: 3 });
  for (const word of ['a', 'b', 'c', 'd']) await post(store, '/alert', JSON.stringify({ word }));
  await post(store, '/alert', '"text"');
  expect(await get(store, '/alert')).toEqual({ status: 200, json: [{ word: 'c' }, { word: 'd' }, 'text'] });
});

it('keeps the first proofs of tampering through a flood and a restart', async () => {
  const disk = openMemoryStore();
  const { database } = await open({ alertsMax: 2 }, disk);
  const [one, other, forged] = [log, twoFaced, impostor].map((of) => snapshotOf(9, of).checkpoint);
  const alertOf = (note: string, repeats = 0): string =>
    JSON.stringify({ alert: { kind: 'tampering', repeats, evidence: splitView(log.trust.log, one!, note) } });
  for (const alert of [alertOf(forged!), alertOf(other!)]) await database.addAlert(alert);
  expect(await database.alerts()).toEqual([alertOf(forged!), alertOf(other!)]);
  for (const alert of [alertOf(other!, 1), '1', '2', '3', '4']) await database.addAlert(alert);
  const restarted = (await open({ alertsMax: 2 }, disk)).database;
  for (const alert of [alertOf(other!, 2), '5', '6']) await restarted.addAlert(alert);
  expect(await restarted.alerts()).toEqual([alertOf(other!), '5', '6']);
});

it('enforces retention and does not report pruned snapshots as gaps', async () => {
  const store = await open({ snapshotsMax: 3 });
  let previous: number | null = null;
  for (const version of [1, 3, 5, 7, 9]) {
    await post(store, '/batch', batch([version], previous));
    previous = version;
  }
  expect(await get(store, '/snapshots')).toMatchObject({
    json: { snapshots: [5, 7, 9].map((version) => ({ snapshot: { version } })) },
  });
  await post(store, '/batch', batch([11], 9));
  expect(store.database.stats()).toMatchObject({ snapshots: 3, gaps: 0, versionLast: 11 });
});

it('counts each conflict once, up to a limit, also after a restart', async () => {
  const store = openMemoryStore();
  const signed = snapshotOf(1);
  const forks = Array.from({ length: 1_002 }, () => ({
    ...signed,
    snapshot: { ...signed.snapshot, historyDigest: random.bytes(32) },
  }));
  for (const [count, conflicts] of [
    [3, 2],
    [3, 2],
    [1_002, 1_000],
  ]) {
    const database = await openSnapshotDatabase({ store });
    await database.add(forks.slice(0, count), null);
    expect([database.stats().conflicts, (await database.conflicts()).length]).toEqual([conflicts, conflicts]);
  }
});

describe('an audit that compares a store', () => {
  async function problems({ app }: { readonly app: App }, of = log) {
    const files = filesOfLog(of);
    async function read(path: string) {
      const { statusCode, rawPayload } = await app.inject({ method: 'GET', url: `/${path}` });
      return statusCode === 404 ? undefined : { bytes: rawPayload };
    }
    const others = [{ files: { ...files, get: read }, isCompared: true, publishes: true }];
    const { checks } = await audit({
      files,
      others,
      trust: trustKey(log.trust.log),
      hash: NATIVE.hash,
      now: Date.now,
      onProgress: () => undefined,
    });
    return checks.filter(({ status }) => status !== 'verified');
  }

  it('is incomplete while the store is empty or has a gap', async () => {
    const store = await open();
    expect(await problems(store)).toMatchObject([{ status: 'incomplete', name: 'compare' }]);
    await post(store, '/batch', batch([1]));
    await post(store, '/batch', batch([5], 3));
    expect(await problems(store)).toMatchObject([{ status: 'incomplete', code: 'not-found' }]);
    await post(store, '/batch', batch([3], 1));
    expect(await problems(store)).toEqual([]);
  });

  it('proves a recorded conflict, even beyond the audited checkpoint', async () => {
    const store = await open();
    for (const of of [log, twoFaced]) await store.database.add([snapshotOf(7, of)], null);
    for (const of of [log, signedLog(pairs(digests.slice(0, 2)))]) {
      const failed = (await problems(store, of)).find(({ status }) => status === 'failed');
      expect(verifyEvidence(failed?.evidence, log.trust, NATIVE).conclusive).toBe(true);
    }
  });

  const line = (version: number): string => JSON.stringify(log.signedSnapshot(version));
  it.each([
    ['an edited snapshot', 0x73, line(1).replace('"time":17', '"time":16'), 'snapshot-mismatch'],
    ['a snapshot under another version', 0x73, line(7), 'server-failed'],
    ['a false conflict', 0x63, `${line(1)}\n${line(1)}`, 'store-corrupt'],
  ])('reports %s', async (_name, prefix, text, code) => {
    const disk = openMemoryStore();
    await disk.write([{ type: 'put', key: rowKey(prefix, 1), value: new TextEncoder().encode(text) }]);
    const store = await open({ store: disk });
    await store.database.add([snapshotOf(3)], null);
    expect(await problems(store)).toMatchObject([{ status: 'incomplete', code }]);
  });
});

it('persists to disk and is bound to one log', () =>
  withTempDir(async (path) => {
    const trust = log.trust;
    let database = await openSnapshotDatabase({ store: await openLevelStore(path), trust });
    await database.add([snapshotOf(1), snapshotOf(7)], null);
    await database.add([snapshotOf(11)], 9);
    await database.add([snapshotOf(7, twoFaced)], null);
    await database.addAlert('{"x":1}');
    const metrics = database.stats();
    await database.close();
    database = await openSnapshotDatabase({ store: await openLevelStore(path), trust });
    expect(database.stats()).toEqual(metrics);
    expect(metrics).toMatchObject({ snapshots: 3, alerts: 1, gaps: 1, conflicts: 1, versionLast: 11 });
    expect(await database.list(0, 9)).toEqual(
      [1, 7, 11].map((one) => JSON.stringify(log.signedSnapshot(one))),
    );
    expect(database.gaps()).toEqual([{ missing: 9, before: 11 }]);
    await database.close();
    expect(
      await codeOfPromise(openSnapshotDatabase({ store: await openLevelStore(path), trust: impostor.trust })),
    ).toBe('node-mismatch');
  }));
