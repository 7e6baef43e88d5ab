import { cpSync, existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import {
  memoryObjectStore,
  type MemoryObjectStore,
} from '../../../../testutils/fakes/memory-object-store.ts';
import { runQed } from '../../../../testutils/fixtures/run-client.ts';
import {
  add,
  has,
  joining,
  OPERATOR_KEY,
  withTestCluster,
  type TestCluster,
} from '../../../../testutils/fixtures/servers.ts';
import {
  launchSoleWriter,
  RECOVER_COMMAND,
  type SoleWriter,
} from '../../../../testutils/fixtures/sole-writer.ts';
import { manifestIn } from '../../../../testutils/fixtures/store-contents.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { type ServerOptions } from '../../api/server.ts';
import { encodeManifest } from '../../archive/manifest.ts';
import { MANIFEST } from '../../archive/object-names.ts';
import { unusedManifest } from '../../archive/publish/ownership.ts';
import { readLogKey } from '../startup/identity.ts';
import { checkStopped } from '../startup/rebuild.ts';

const ADDED = { status: 201 };
const REFUSED = { status: 503, code: 'busy' };

function setUp(cluster: TestCluster) {
  const store = memoryObjectStore();
  const signer = readLogKey(join(cluster.path, 'log_key.pem'), {});
  store.content.set(MANIFEST, encodeManifest(unusedManifest(signer, store.name), signer));
  const pathOf = (name: string) => join(cluster.path, name);
  let aheadMs = 0;
  const clocks = { now: () => Date.now() + aheadMs, monotonic: () => performance.now() + aheadMs };
  const launch = (name: string, via: MemoryObjectStore = store, more: Partial<ServerOptions> = {}) =>
    launchSoleWriter(cluster, name, { ...clocks, archive: { store: via, everyMs: 20 }, ...more });
  return {
    cluster,
    store,
    pathOf,
    launch,
    /** The same bucket, over a connection that can fail by itself. */
    connect: () => memoryObjectStore(store.content),
    copy: (from: string, to: string) => {
      rmSync(pathOf(to), { recursive: true, force: true });
      // Reading a lock file would release the lock.
      cpSync(pathOf(from), pathOf(to), { recursive: true, filter: (file) => !file.endsWith('LOCK') });
    },
    /** Starts a node, archives an event, and stops it. */
    run: async (name: string, event: string, more: Partial<ServerOptions> = {}) => {
      const node = await launch(name, store, more);
      expect(await add(await node.started, event)).toEqual(ADDED);
      await node.stop();
    },
    advanceClocks: (ms: number) => void (aheadMs += ms),
    passMinute: async () => {
      const { sequence } = manifestIn(store)!;
      aheadMs += 61_000;
      await until('the manifest has advanced', () => manifestIn(store)!.sequence > sequence);
    },
  };
}

const withMachines = (work: (machines: ReturnType<typeof setUp>) => Promise<void>) =>
  withTestCluster((cluster) => work(setUp(cluster)));

async function append({ httpAddr }: SoleWriter, event: string) {
  const headers = { 'api-key': OPERATOR_KEY, 'content-type': 'application/json' };
  const init = { method: 'POST', headers, body: JSON.stringify({ event }) };
  const response = await fetch(`http://${httpAddr}/events`, init);
  const { code } = (await response.json()) as { code?: string };
  return { status: response.status, ...(code !== undefined && { code }) };
}

const admin = ({ mgmtAddr }: SoleWriter, line: string, key = OPERATOR_KEY) =>
  runQed([...line.split(' '), '--mgmt-endpoint', mgmtAddr, '-k', key, '--timeout', '1']);

it('begins the log once, and never in an empty location', () =>
  withMachines(async ({ store, pathOf, launch, run }) => {
    await run('a', 'first');
    const second = await launch('b');
    expect(await second.problem('disk-behind')).toMatch(new RegExp(`it is empty.*${RECOVER_COMMAND}$`));
    store.content.clear();
    expect(await second.problem('archive-foreign')).toMatch('a node never begins one');
    expect((await admin(second, 'archive skip-check')).err).toMatch('cannot skip the check');
    expect([existsSync(pathOf('b')), store.content.size]).toEqual([false, 0]);
  }));

it('lets one of two new machines begin the log', () =>
  withMachines(async ({ launch }) => {
    const nodes = await Promise.all(['a', 'b'].map((name) => launch(name)));
    const winner = await Promise.race(nodes.map((node) => node.started.then(() => node)));
    const loser = nodes.find((node) => node !== winner)!;
    expect(await append(winner, 'first')).toEqual(ADDED);
    await loser.problem('archive-in-use');
    expect(await append(loser, 'second')).toEqual(REFUSED);
  }));

it('waits for its archive after a restart, says why, and then continues by itself', () =>
  withMachines(async ({ store, launch, run }) => {
    await run('a', 'before');
    store.onCall = () => 'lost';
    const node = await launch('a');
    expect(await node.problem('archive-unchecked')).toMatch('signs nothing until');
    expect(await append(node, 'during')).toEqual(REFUSED);
    expect((await admin(node, 'status')).err).toMatch(/signs nothing until.*Restore its access/s);
    const stranger = await fetch(`http://${node.httpAddr}/info`, { headers: { 'qed-public-client': '::1' } });
    expect(await stranger.text()).not.toMatch(/archive|bucket/);

    // Reading alone does not lock a copy out.
    store.onCall = ({ method }) => (method === 'swap' ? 'lost' : undefined);
    await until('it has tried to claim', () => store.calls.at(-1)?.method === 'swap');
    expect(await append(node, 'during')).toEqual(REFUSED);
    store.onCall = undefined;
    expect(has(await node.started, 'before')).toBe(true);

    store.onCall = () => 'lost';
    expect(await append(node, 'an outage while it runs')).toEqual(ADDED);
  }));

it("skips the check once, on an administrator's request", () =>
  withMachines(async ({ store, launch, run }) => {
    await run('a', 'before');
    store.onCall = () => 'lost';
    const node = await launch('a');
    await node.problem('archive-unchecked');
    expect((await admin(node, 'archive skip-check', 'another key')).err).toMatch('invalid API key');
    expect(await admin(node, 'archive skip-check')).toMatchObject({ exitCode: 0 });
    expect(await add(await node.started, 'skipped')).toEqual(ADDED);
    expect((await admin(node, 'archive skip-check')).err).toMatch('is not waiting');
    await node.stop();

    const again = await launch('a');
    await again.problem('archive-unchecked');
    store.onCall = undefined;
    await again.started;
    await until('the event is archived', () => manifestIn(store)?.size === 2);
  }));

it.each<[string, string, (store: MemoryObjectStore) => unknown]>([
  ['is unreachable', 'archive-unchecked', (store) => (store.onCall = () => 'lost')],
  ['has no manifest', 'archive-unchecked', (store) => store.content.delete(MANIFEST)],
  ['is empty', 'archive-foreign', (store) => store.content.clear()],
])('fails its health URL after a skipped check, if the archive still %s', (_name, code, breakArchive) =>
  withMachines(async ({ store, launch, run, advanceClocks }) => {
    await run('a', 'before');
    breakArchive(store);
    const node = await launch('a');
    await node.problem(code);
    await admin(node, 'archive skip-check');
    await node.started;
    expect(await node.problem('archive-unwritten')).toMatch('run qed archive repair');
    await until('it has failed to archive', async () => {
      const { out } = await admin(node, 'status');
      return out.includes('(upload-retrying)');
    });
    advanceClocks(61_000);
    expect(await node.problem('upload-overdue')).toMatch('uploading to the archive is overdue');
  }),
);

it('reports an overdue upload a minute after a skipped check, if the bucket has stopped responding', () =>
  withMachines(async ({ store, launch, run, advanceClocks }) => {
    await run('a', 'before');
    store.onCall = () => 'lost';
    const node = await launch('a');
    await node.problem('archive-unchecked');
    let resume = (): void => undefined;
    const hang = new Promise<undefined>((resolve) => (resume = () => resolve(undefined)));
    await admin(node, 'archive skip-check');
    await node.started;
    store.onCall = () => hang;
    try {
      advanceClocks(30_000);
      const early = await admin(node, 'status');
      expect([early.exitCode, early.out]).toEqual([1, expect.not.stringContaining('overdue')]);
      advanceClocks(31_000);
      await node.problem('upload-overdue');
      const { exitCode, out } = await admin(node, 'status');
      expect([exitCode, out]).toEqual([1, expect.stringContaining('uploading to the archive is overdue')]);
    } finally {
      resume();
    }
    await until('it is healthy', async () => (await admin(node, 'status')).exitCode === 0);
  }));

it('repairs after a move that takes longer than --timeout, and fails its health URL until then', () =>
  withMachines(async ({ store, launch, run }) => {
    await run('a', 'before');
    const empty = Object.assign(memoryObjectStore(), { name: 'empty', openOther: () => store });
    const node = await launch('a', empty);
    await node.problem('archive-foreign');
    const slow = Promise.withResolvers<undefined>();
    store.onCall = () => slow.promise;
    await admin(node, 'archive skip-check');
    const flags = ['--mgmt-endpoint', node.mgmtAddr, '-k', OPERATOR_KEY, '--timeout', '3'];
    const repairing = runQed(['archive', 'repair', ...flags]);
    await node.problem('archive-moving').finally(() => slow.resolve(undefined));
    expect((await repairing).err).toMatch(/Waiting for the node to start.*empty is empty/s);
    await node.problem('archive-unwritten');
    expect((await admin(node, 'archive repair --accept-data-loss')).exitCode).toBe(0);
    expect((await admin(node, 'status')).out).not.toMatch('archive-unwritten');
  }));

it('does not skip the check for a disk without events', () =>
  withMachines(async ({ store, launch }) => {
    store.onCall = () => 'lost';
    const node = await launch('a');
    expect(await node.problem('archive-unchecked')).toMatch(/Only if .*this disk has the log/);
    expect((await admin(node, 'archive skip-check')).err).toMatch('the disk is empty');

    // The node has now created its data directory, but has not claimed the log.
    store.onCall = ({ method }) => (method === 'swap' ? 'lost' : undefined);
    await until('it has tried to claim', () => store.calls.at(-1)?.method === 'swap');
    await admin(node, 'archive skip-check');
    const calls = store.calls.length;
    await until(
      'it has tried again',
      () => store.calls.slice(calls).filter(({ method }) => method === 'swap').length > 1,
    );
    expect(await append(node, 'first')).toEqual(REFUSED);
  }));

it('refuses a restored snapshot, and leaves its data to a recovery', () =>
  withMachines(async ({ store, pathOf, launch, run, copy }) => {
    await run('a', 'before');
    copy('a', 'snapshot');
    await run('a', 'after');
    const manifest = store.content.get(MANIFEST);
    const node = await launch('snapshot');
    expect(await node.problem('disk-behind')).toMatch(
      new RegExp(`a disk snapshot or a copy.*${RECOVER_COMMAND}$`),
    );
    expect((await admin(node, 'archive skip-check')).err).toMatch(
      'cannot skip the check: this disk is behind',
    );
    await checkStopped({ path: pathOf('snapshot'), raftPath: join(pathOf('snapshot'), 'raft') });

    // An outage must not make it forget what it has seen.
    store.onCall = () => 'lost';
    const outage = await node.problem('archive-unchecked');
    expect(outage).toMatch('Restore its access');
    expect(outage).not.toMatch(/start-without-the-bucket|continues by itself/);
    expect((await admin(node, 'archive skip-check')).err).toMatch('cannot skip the check');
    expect(await append(node, 'forked')).toEqual(REFUSED);
    expect(store.content.get(MANIFEST)).toBe(manifest);
    store.onCall = undefined;
    await node.problem('disk-behind');
  }));

it('keeps the archive of a quiet log from a copy', () =>
  withMachines(async ({ launch, run, copy, passMinute }) => {
    await run('a', 'before');
    const original = await launch('a');
    await original.started;
    copy('a', 'clone');
    await passMinute();
    const clone = await launch('clone');
    await clone.problem('disk-behind');
    await passMinute();
    expect(await clone.problem('archive-in-use')).toMatch('another machine writes the archive');
    expect([await append(clone, 'test'), await append(original, 'real')]).toEqual([REFUSED, ADDED]);
    await original.stop();
    await clone.problem('disk-behind');
  }));

it.each([
  [[], 'archive-in-use', 'lacks the last events of this disk'],
  [['test'], 'two-histories', 'Nothing was deleted'],
])('stops signing once it notices a copy that has added %j', (events, code, text) =>
  withMachines(async ({ store, launch, run, copy, connect }) => {
    await run('a', 'before');
    const connection = connect();
    const original = await launch('a', connection);
    await original.started;
    connection.onCall = () => 'lost';
    copy('a', 'clone');
    const clone = await (await launch('clone')).started;
    for (const event of events) await add(clone, event);
    await until('they are archived', () => manifestIn(store)?.size === 1 + events.length);
    expect(await append(original, 'real')).toEqual(ADDED);
    connection.onCall = undefined;
    expect(await original.problem(code)).toMatch(text);
    expect(await append(original, 'later')).toEqual(REFUSED);

    await original.stop();
    expect(await (await launch('a')).problem(code)).toMatch(text);
  }),
);

it('tells another location from a lost bucket, and lets a repair refill it', () =>
  withMachines(async ({ store, launch, run }) => {
    await run('a', 'before');
    const moved = await launch('a', { ...memoryObjectStore(), name: 'elsewhere' });
    expect(await moved.problem('archive-foreign')).toMatch('this disk has written to another');
    await moved.stop();

    store.content.clear();
    const node = await launch('a');
    expect(await node.problem('archive-foreign')).toMatch(
      /the location is empty\. .*Only if the archive is lost/,
    );
    await admin(node, 'archive skip-check');
    await node.started;
    expect(store.content.size).toBe(0);
    await until(
      'it is repaired',
      async () => (await admin(node, 'archive repair --accept-data-loss')).exitCode === 0,
    );
    await node.stop();
    await run('a', 'after');
    expect(manifestIn(store)?.size).toBe(2);
  }));

it("adopts a plain node's archive, unless the disk is behind it", () =>
  withMachines(async ({ store, launch, run, copy }) => {
    const plain = { soleWriter: undefined };
    await run('a', 'before', plain);
    copy('a', 'snapshot');
    await run('a', 'after', plain);
    await (await launch('snapshot')).problem('disk-behind');
    await run('a', 'upgraded');
    expect(manifestIn(store)).toMatchObject({ size: 3, writer: { isRunning: false } });
  }));

it('refuses a second member, and the data of a cluster', () =>
  withMachines(async ({ cluster, launch }) => {
    const sole = await (await launch('a')).started;
    await expect(cluster.start('b', joining(sole))).rejects.toThrow(/--sole-writer/);

    const first = await cluster.start('c', { nodeId: undefined });
    await cluster.stop(await cluster.start('d', joining(first)), first);
    await expect((await launch('c')).started).rejects.toThrow('cannot start a member of a cluster');
  }));

it('restarts with no more requests than a plain node', () =>
  withMachines(async ({ store, launch, run }) => {
    async function requestsOfStart(more: Partial<ServerOptions>): Promise<number> {
      await run('a', 'before', more);
      store.calls.length = 0;
      const node = await launch('a', store, more);
      await node.started;
      await until('it has uploaded its tail again', () =>
        store.calls.some(({ method }) => method === 'listOldVersions'),
      );
      const { length } = store.calls;
      await node.stop();
      return length;
    }
    const plain = await requestsOfStart({ soleWriter: undefined });
    expect(await requestsOfStart({})).toBeLessThanOrEqual(plain);
  }));
