// A recovery from a backup, which lacks a later hold, expires nothing until it is confirmed.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { retentionCommand } from '../../../cmd/retention/retention.ts';
import { memoryObjectStore, type MemoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { replaceMethod } from '../../../testutils/fakes/replace-method.ts';
import { editedCopy, segmentFiles } from '../../../testutils/fixtures/damaged-log.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { newKey, recoverIn } from '../../../testutils/fixtures/recovery.ts';
import { runCommand } from '../../../testutils/fixtures/run-client.ts';
import {
  isReady,
  joining,
  OPERATOR_KEY,
  withTestCluster,
  type TestCluster,
} from '../../../testutils/fixtures/servers.ts';
import { manifestIn, storeContains } from '../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { EXPIRY_PAUSE_VERSION } from '../../core/base/versions.ts';
import { sleep } from '../../core/base/sleep.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { trustKey } from '../../core/verify/trust.ts';
import { eraseEvents } from '../administration/erasure/service.ts';
import { setRetention } from '../administration/retention/service.ts';
import { TABLES } from '../administration/tables.ts';
import { type Server, type ServerOptions } from '../api/server.ts';
import { findProblems } from '../api/status/health-route.ts';
import { copyArchive } from '../archive/copy/copy-archive.ts';
import { COPY_MARK, MANIFEST } from '../archive/object-names.ts';
import { archiveFiles } from '../archive/open-archive.ts';
import { storedClusterVersion } from '../state/state-rows.ts';
import { openLevelStore } from '../storage/level.ts';
import { type RecoverOptions } from './recover.ts';
import { restore } from './restore.ts';

const HOUR_MS = 3_600_000;
/** Longer than the intervals of the loops that expire payloads. */
const SETTLE_MS = 600;
const segmentLength = 256;
/** The events of acme and globex reach into a sealed segment, and those of the others do not. */
const NAMED = { acme: 200, globex: 100, initech: 2 };
const EVENTS = { ...NAMED, '': 1 };
/** The default tenant's event. It cannot be compressed, so a test can find it in the files. */
const LAST_EVENT = Buffer.concat([Buffer.from('event 0 of nobody'), seededRandom(1).bytes(40_000)]);

async function post(
  { addresses }: Server,
  path: string,
  body: object,
  address = addresses.httpAddr,
): Promise<unknown> {
  const response = await fetch(`http://${address}${path}`, {
    method: 'POST',
    headers: { 'api-key': OPERATOR_KEY, 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
  expect(response.ok).toBe(true);
  return response.json();
}

/** A stopped log whose events expired an hour ago: too recently for the clock to be in doubt. */
async function loseLog(cluster: TestCluster) {
  const now = () => Date.now() - 2 * HOUR_MS;
  const [archive, backup] = [memoryObjectStore(), memoryObjectStore()];
  const old = await cluster.start('old', { now, segmentLength, archive: { store: archive, everyMs: 20 } });
  await until('it is ready', () => isReady(old));
  await setRetention(old.node, { lifetimeMs: HOUR_MS });
  for (const [tenant, length] of Object.entries(NAMED)) {
    const events = Array.from({ length }, (_, at) => ({ event: `event ${at} of ${tenant}`, tenant }));
    await post(old, '/events/bulk', { events });
  }
  const { eventDigests, events } = payloadRequest([LAST_EVENT]);
  await old.node.writer.add({ key: undefined, eventDigests, events });
  const size = old.node.reader.version! + 1;
  await until('all is archived', () => manifestIn(archive)?.size === size);
  await cluster.stopGracefully(old);
  const log = old.node.identity.signer.verifier;
  await copyArchive({ from: archive, to: backup, trust: trustKey(log), now });

  let generation = 1;
  let trust = readFileSync(join(cluster.path, 'log_key.pem.pub'), 'utf8');
  return {
    archive,
    backup,
    size,
    restore: (name: string) =>
      restore({
        tables: TABLES,
        files: archiveFiles(backup),
        path: join(cluster.path, name),
        log,
        hash,
        segmentLength,
      }),
    recover: async (name: string, options: Partial<RecoverOptions>) => {
      const all = { trust, segmentLength, acceptsDataLoss: true, ...options };
      const report = await recoverIn(cluster, name, all, ++generation);
      ({ trust } = report);
      return report;
    },
    start: async (name: string, store: MemoryObjectStore | undefined, more: Partial<ServerOptions> = {}) => {
      const options = { ...newKey(cluster, generation), segmentLength, ...more };
      const server = await cluster.start(name, {
        ...options,
        ...(store && { archive: { store, everyMs: 20 } }),
      });
      await until(`${name} is ready`, () => isReady(server) && (server.node.reader.version ?? 0) >= size);
      return server;
    },
  };
}

type Lost = Awaited<ReturnType<typeof loseLog>>;

const withLostLog = (work: (lost: Lost, cluster: TestCluster) => Promise<void>) =>
  withTestCluster(async (cluster) => work(await loseLog(cluster), cluster));

/** The number of stored events, by tenant. */
async function storedOn({ node: { reader } }: Server): Promise<Record<string, number>> {
  const rows = await reader.payloads(Array.from({ length: reader.version! + 1 }, (_, version) => version));
  const counts: Record<string, number> = {};
  for (const row of rows)
    if (row && Buffer.from(row.payload).includes('event '))
      counts[row.tenant ?? ''] = (counts[row.tenant ?? ''] ?? 0) + 1;
  return counts;
}

const archivedIn = (store: MemoryObjectStore): string[] =>
  ['acme', 'globex', 'initech', 'nobody'].filter((tenant) => storeContains(store, `event 0 of ${tenant}`));

const problemsOf = async ({ node }: Server) =>
  (await findProblems(node, { software: '' })).map(({ code }) => code);

const metricsOf = async ({ addresses }: Server) =>
  (await fetch(`http://${addresses.metricsAddr}/metrics`)).text();

function confirm({ addresses }: Server, ...flags: string[]) {
  const date = ['--date', new Date().toISOString().slice(0, 10)];
  const target = ['-e', addresses.httpAddr!, '-k', OPERATOR_KEY];
  return runCommand(retentionCommand, ['retention', 'confirm-clock', ...date, ...target, ...flags]);
}

async function expectPaused(...servers: Server[]): Promise<void> {
  await sleep(SETTLE_MS);
  for (const server of servers) {
    expect(await server.node.expiryCutoff()).toBe(0);
    expect(await storedOn(server)).toEqual(EVENTS);
    // An expiry that tried in vain would page someone about a missing leader.
    expect(await metricsOf(server)).not.toMatch(/^qed_purge_failing 1|^qed_\w+_failing\{task="expiry"\} 1/m);
    await until(
      'only the pause fails health',
      async () => String(await problemsOf(server)) === 'expiry-paused',
    );
    const [problem] = await findProblems(server.node, { software: '' });
    expect(problem!.remedy).toMatch(/--date YYYY-MM-DD\. For details/);
  }
}

it('keeps every event across a restart and a join, and then only the held ones', () =>
  withLostLog(async ({ backup, recover, start }, cluster) => {
    const archive = memoryObjectStore();
    expect(await recover('a', { from: archiveFiles(backup), archive })).toMatchObject({
      isExpiryPaused: true,
    });
    await cluster.stopGracefully(await start('a', archive));
    const a = await start('a', archive);
    const b = await start('b', archive, joining(a));
    await until('b leads', async () => {
      await a.node.cluster.admin.transferLeadership('b').catch(() => undefined);
      return b.node.cluster.status().isLeader;
    });
    await until('all is archived', () => archivedIn(archive).length === 4);
    await expectPaused(a, b);
    expect(archivedIn(archive)).toHaveLength(4);

    const review = await confirm(a);
    expect(review.exitCode).toBe(2);
    expect(review.out).toMatch(
      /deletes 303 events of 4 tenants.*"acme" +200\n"globex" +100\n"initech" +2\n\(default\) +1\n\nOnly a hold keeps.*stays paused/s,
    );
    await setRetention(a.node, { tenant: 'acme', hold: true });
    await setRetention(a.node, { tenant: 'globex', lifetimeMs: 1_000 * HOUR_MS });
    await expectPaused(a, b);

    const { exitCode, out } = await confirm(a, '--yes');
    expect([exitCode, out]).toEqual([
      0,
      expect.stringMatching(/deletes 103 events of 3 tenants.*Expiry resumes/s),
    ]);
    for (const server of [a, b]) {
      await until('the others expire', async () => String(Object.keys(await storedOn(server))) === 'acme');
      expect(await storedOn(server)).toEqual({ acme: EVENTS.acme });
      expect(await problemsOf(server)).toEqual([]);
    }
    await until('the archive expires them', () => String(archivedIn(archive)) === 'acme');
    expect(await post(a, '/retention/expired', {})).toEqual({ tenants: [], next: null });
    await cluster.stop(a);
    expect((await start('a', archive)).node.expiryPause.error()).toBeUndefined();
  }));

it('ends the pause for a member that was down during the confirmation', () =>
  withLostLog(async ({ backup, recover, start }, cluster) => {
    await recover('a', { from: archiveFiles(backup) });
    const a = await start('a', undefined);
    const b = await start('b', undefined, joining(a));
    const c = await start('c', undefined, joining(a));
    await until('all vote', () => a.node.cluster.members().filter(({ isVoter }) => isVoter).length === 3);
    await cluster.stop(c);
    expect((await confirm(b, '--yes')).exitCode).toBe(0);
    const returned = await start('c', undefined);
    await until('c expires its events', async () => Object.keys(await storedOn(returned)).length === 0);
    expect(await problemsOf(returned)).toEqual([]);
  }));

it('lets a member finish its catch-up before it says whether expiry is paused', () =>
  withLostLog(async ({ backup, recover, start }) => {
    await recover('a', { from: archiveFiles(backup) });
    const a = await start('a', undefined);
    let isCatchingUp = true;
    Object.assign(a.node, { isCatchingUp: () => isCatchingUp });
    replaceMethod(a.node.expiryPause, 'error', (error) => (isCatchingUp ? undefined : error()));
    replaceMethod(a.node.reader, 'linearize', async (linearize, ...args) => {
      await linearize(...args);
      isCatchingUp = false;
    });
    expect(await post(a, '/retention/confirm-clock', { time: Date.now() })).toMatchObject({
      isExpiryPaused: true,
    });
  }));

it('keeps earlier releases, which know no pause, from opening a restored backup', () =>
  withLostLog(async ({ restore }, { path }) => {
    await restore('a');
    const store = await openLevelStore(join(path, 'a/db'));
    const version = storedClusterVersion(store);
    await store.close();
    expect(version).toBeGreaterThanOrEqual(EXPIRY_PAUSE_VERSION);
  }));

it('erases during the pause, and counts no erased event', () =>
  withLostLog(async ({ backup, recover, start, size }) => {
    const archive = memoryObjectStore();
    await recover('a', { from: archiveFiles(backup), archive });
    const a = await start('a', archive);
    await until('all is archived', () => archivedIn(archive).length === 4);
    await eraseEvents(a.node, { ranges: [[0, size - 1]], tenant: 'globex', reason: 'on request' });
    await until('the archive has erased them', () => !archivedIn(archive).includes('globex'));
    expect(JSON.parse((await confirm(a, '--json')).out)).toMatchObject({
      isExpiryPaused: true,
      expired: [
        { tenant: 'acme', events: 200 },
        { tenant: 'initech', events: 2 },
        { tenant: null, events: 1 },
      ],
    });
  }));

it('finds and repairs an edit of an expired event during the pause', () =>
  withLostLog(async ({ backup, recover, start, size }, { path }) => {
    const archive = memoryObjectStore();
    await recover('a', { from: archiveFiles(backup), archive });
    const a = await start('a', archive);
    await until('all is archived', () => archivedIn(archive).length === 4);
    for (const file of segmentFiles(join(path, 'a'), /\.payloads$/)) {
      const edited = editedCopy(readFileSync(file), LAST_EVENT.subarray(1_000, 1_020));
      if (edited) writeFileSync(file, edited);
    }
    await post(a, '/repair', {}, a.addresses.mgmtAddr);
    await until('the edit is found', async () =>
      /^qed_last_edit_found_timestamp_seconds [1-9]/m.test(await metricsOf(a)),
    );
    await until('the event is back', async () => {
      const [row] = await a.node.reader.payloads([size - 1]).catch(() => []);
      return row !== undefined && LAST_EVENT.equals(row.payload);
    });
    expect(await metricsOf(a)).toMatch(/^qed_expiry_paused 1$/m);
  }));

it('counts the events that only the archive has', () =>
  withLostLog(async ({ backup, recover, start }) => {
    const archive = memoryObjectStore();
    await recover('a', { from: archiveFiles(backup), archive });
    const a = await start('a', archive, { cacheBytes: 0 });
    await until('the segment is evicted', () => a.node.reader.isEvicted(0));
    expect((await confirm(a)).out).toContain('deletes 303 events of 4 tenants');
    await expectPaused(a);
  }));

it('keeps the pause in a recovery from the new archive, until it is confirmed', () =>
  withLostLog(async ({ backup, recover, start }, cluster) => {
    const archive = memoryObjectStore();
    await recover('a', { from: archiveFiles(backup), archive });
    const a = await start('a', archive);
    await until('all is archived', () => manifestIn(archive)?.size === a.node.reader.version! + 1);
    await cluster.stopGracefully(a);

    await recover('b', { from: archiveFiles(archive), archive });
    const b = await start('b', archive);
    await expectPaused(b);
    await confirm(b, '--yes');
    await until('the manifest says so', () => manifestIn(archive)?.isExpiryPaused === undefined);
    await cluster.stopGracefully(b);
    expect(await recover('c', { from: archiveFiles(archive), archive })).not.toHaveProperty('isExpiryPaused');
  }));

type Path = (lost: Lost, cluster: TestCluster) => Promise<unknown>;

/** Recovers `a` from the backup, and runs it once. */
async function recoverAndRun({ backup, recover, start }: Lost, cluster: TestCluster, name: string) {
  await recover(name, { from: archiveFiles(backup) });
  await cluster.stopGracefully(await start(name, undefined));
  return join(cluster.path, name);
}

it.each<[string, Path]>([
  [
    'a restored backup',
    async ({ restore, recover }) => {
      await restore('a');
      await recover('a', {});
    },
  ],
  [
    'a backup that a recovery has taken over, and no node has written since',
    async ({ backup, recover }) => {
      await recover('lost', { from: archiveFiles(backup), archive: backup });
      await recover('a', { from: archiveFiles(backup) });
    },
  ],
  [
    'an archive without a manifest',
    async ({ archive, recover }) => {
      const head = manifestIn(archive)!.checkpoint;
      await archive.remove(MANIFEST);
      await recover('a', { from: archiveFiles(archive), head });
    },
  ],
  [
    'a closed location',
    async ({ archive, recover }) => {
      await archive.swap(COPY_MARK, Buffer.from('{"movedTo":"lost"}'), undefined);
      await recover('a', { from: archiveFiles(archive) });
    },
  ],
  [
    'a URL, which may serve a backup',
    async ({ archive, recover }) => {
      const { name, get, close } = archiveFiles(archive);
      await recover('a', { from: { name, get, close } });
    },
  ],
  [
    'a paused node',
    async (lost, cluster) => {
      await recoverAndRun(lost, cluster, 'a');
      await lost.recover('a', {});
    },
  ],
  [
    'a copy of a paused node',
    async (lost, cluster) => {
      await recoverAndRun(lost, cluster, 'damaged');
      await lost.recover('damaged', { to: join(cluster.path, 'a') });
    },
  ],
  [
    'a paused node that has lost its database',
    async (lost, cluster) => {
      writeFileSync(join(await recoverAndRun(lost, cluster, 'damaged'), 'db/CURRENT'), 'damaged');
      await lost.recover('damaged', { to: join(cluster.path, 'a') });
    },
  ],
])('pauses after a recovery from %s', (_, path) =>
  withLostLog(async (lost, cluster) => {
    await path(lost, cluster);
    const { node } = await lost.start('a', undefined, { nodeId: undefined });
    expect([node.expiryPause.error()?.code, await node.expiryCutoff()]).toEqual(['expiry-paused', 0]);
  }),
);

it.each([
  ['its database', { isRecovered: true, hasDatabase: true, hasArchive: false }],
  ['its archive', { isRecovered: true, hasDatabase: false, hasArchive: true }],
  ['a trust file without past keys', { isRecovered: false, hasDatabase: false, hasArchive: false }],
])('does not pause the copy of a node if %s shows that there was no pause', (_, shown) =>
  withLostLog(async ({ archive, recover, start }, cluster) => {
    const name = shown.isRecovered ? 'recovered' : 'old';
    if (shown.isRecovered) {
      await recover(name, { from: archiveFiles(archive), archive });
      await cluster.stopGracefully(await start(name, archive));
    }
    if (!shown.hasDatabase) writeFileSync(join(cluster.path, name, 'db/CURRENT'), 'damaged');
    const where = shown.hasArchive ? { archive } : { isArchiveDisabled: true };
    expect(await recover(name, { to: join(cluster.path, 'a'), ...where })).not.toHaveProperty(
      'isExpiryPaused',
    );
  }),
);

it("expires at once after a recovery from the log's own archive", () =>
  withLostLog(async ({ archive, recover, start }) => {
    await recover('a', { from: archiveFiles(archive), archive });
    const a = await start('a', archive);
    await until('all has expired', async () => Object.keys(await storedOn(a)).length === 0);
    const { exitCode, out } = await confirm(a);
    expect([exitCode, out]).toEqual([0, expect.stringMatching(/^Confirmed the time/)]);
  }));
