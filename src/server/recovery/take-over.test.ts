import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  memoryObjectStore,
  type MemoryObjectStore,
  type StoreFault,
} from '../../../testutils/fakes/memory-object-store.ts';
import { newKey, recoverIn } from '../../../testutils/fixtures/recovery.ts';
import { has, withTestCluster, type TestCluster } from '../../../testutils/fixtures/servers.ts';
import { launchSoleWriter } from '../../../testutils/fixtures/sole-writer.ts';
import { encodeManifest } from '../archive/manifest.ts';
import { MANIFEST } from '../archive/object-names.ts';
import { archiveFiles } from '../archive/open-archive.ts';
import { readLocation } from '../archive/publish/location-mark.ts';
import { emptyManifest } from '../archive/publish/ownership.ts';
import { SILENCE_MS } from '../archive/publish/sole-writer.ts';
import { parseTrust } from '../../core/verify/trust.ts';
import { type StateReader } from '../state/state-machine.ts';
import { readLogKey } from '../runtime/startup/identity.ts';
import { append, consent } from './recover.suite.ts';
import { type RecoverOptions } from './recover.ts';
import { checkTakeover } from './take-over.ts';

const CHANGED = 'another machine has written memory during this recovery';

/** The sole writer `old` has archived the event `before`, and has stopped. */
async function setUp(cluster: TestCluster) {
  const store = memoryObjectStore();
  const signer = readLogKey(join(cluster.path, 'log_key.pem'), {});
  store.content.set(MANIFEST, encodeManifest(emptyManifest(signer, 0), signer));
  const launch = (name: string, key = {}) =>
    launchSoleWriter(cluster, name, { ...key, archive: { store, everyMs: 20 } });
  /** Starts a node, finds the expected events, appends others, and stops the node. */
  async function run(name: string, { finds = [] as string[], adds = [] as string[], key = {} }) {
    const node = await launch(name, key);
    const server = await node.started;
    expect(finds.filter((event) => !has(server, event))).toEqual([]);
    for (const event of adds) await append(server, event);
    await node.stop();
  }
  await run('old', { adds: ['before'] });
  const connect = () => memoryObjectStore(store.content);

  /** A connection on which something happens once, at the given moment of a recovery. */
  function interrupted(when: Moment, happen: () => Promise<unknown>, fault?: StoreFault): MemoryObjectStore {
    const connection = connect();
    let isDue = true;
    async function interrupt(): Promise<StoreFault> {
      if (!isDue) return undefined;
      isDue = false;
      await happen();
      return fault;
    }
    if (when === 'after the restore') return { ...connection, time: () => interrupt().then(Date.now) };
    connection.onCall = ({ method }) => (method === 'swap' ? interrupt() : undefined);
    return connection;
  }

  function recover(name: string, archive = connect(), more: Partial<RecoverOptions> = {}, generation = 2) {
    const from = existsSync(join(cluster.path, name, 'node.json')) ? undefined : archiveFiles(archive);
    return recoverIn(
      cluster,
      name,
      { ...consent, isForSoleWriter: true, archive, from, ...more },
      generation,
    );
  }
  return { cluster, store, launch, run, connect, interrupted, recover, key: newKey(cluster) };
}

const MOMENTS = ['after the restore', 'before the write'] as const;
type Moment = (typeof MOMENTS)[number];

const withLog = (work: (log: Awaited<ReturnType<typeof setUp>>) => Promise<void>) =>
  withTestCluster(async (cluster) => work(await setUp(cluster)));

describe.each(MOMENTS)('%s', (when) => {
  it.each([[[]], [['after']]])('yields to a machine that returns and adds %j, and can be repeated', (adds) =>
    withLog(async ({ cluster, run, interrupted, recover, key }) => {
      const returning = interrupted(when, () => run('old', { adds }));
      await expect(recover('spare', returning)).rejects.toThrow(CHANGED);
      expect(existsSync(join(cluster.path, 'spare/segments'))).toBe(false);
      await run('old', { adds: ['later'] });
      await recover('spare');
      await run('spare', { finds: ['before', ...adds, 'later'], key });
    }),
  );

  it('leaves the data of a node as it was, if a copy writes the archive', () =>
    withLog(async ({ cluster, run, interrupted, recover, key }) => {
      await cluster.copy('old');
      const cloning = interrupted(when, () => run('old.copy', { adds: ['after'] }));
      await expect(recover('old', cloning)).rejects.toThrow(CHANGED);
      expect(await recover('old')).toMatchObject({ cut: 2, replacesData: true });
      await run('old', { finds: ['before', 'after'], key });
    }));

  it.each([false, true])('yields to a faster recovery, with --revoke: %s', (isRevoked) =>
    withLog(async ({ cluster, store, run, connect, interrupted, recover, key }) => {
      const head = Buffer.from((await archiveFiles(store).get('checkpoint'))!.bytes).toString();
      const flags = isRevoked ? { isRevoked, head } : {};
      const overtaken = interrupted(when, () => recover('a', connect(), flags));
      await expect(recover('b', overtaken, flags)).rejects.toThrow(CHANGED);
      await expect(recover('b', connect(), flags)).rejects.toThrow('has already signed');
      await run('a', { adds: ['after'], key });
      const trust = readFileSync(join(cluster.path, 'a/trust.txt'), 'utf8');
      expect(await recover('b', connect(), { trust }, 3)).toMatchObject({ cut: 3 });
    }),
  );
});

it.each<StoreFault>(['lost', 'done'])('resumes after a write of the manifest that is %s', (fault) =>
  withLog(async ({ run, interrupted, recover, key }) => {
    const failing = interrupted('before the write', () => Promise.resolve(), fault);
    await expect(recover('spare', failing)).rejects.toThrow('injected failure');
    await recover('spare');
    await run('spare', { finds: ['before'], key });
  }),
);

it("does not take another recovery's manifest for that of its own interrupted write", () =>
  withLog(async ({ interrupted, recover }) => {
    const failing = interrupted('before the write', () => Promise.resolve(), 'lost');
    await expect(recover('b', failing)).rejects.toThrow('injected failure');
    await recover('a');
    await expect(recover('b')).rejects.toThrow('has already signed');
  }));

it('takes a conflict with a retransmission of its write for a success', () =>
  withLog(async ({ store, run, recover, key }) => {
    await recover('spare', { ...store, swap: (...args) => store.swap(...args).then(() => undefined) });
    await run('spare', { finds: ['before'], key });
  }));

it.each(MOMENTS)('overrides with --revoke a machine that returns %s', (when) =>
  withLog(async ({ cluster, launch, run, interrupted, recover, key }) => {
    await cluster.copy('old');
    const returning = interrupted(when, () => run('old.copy', {}));
    await recover('old', returning, { isRevoked: true });
    await (await launch('old.copy')).problem('archive-foreign');
    await run('old', { finds: ['before'], key });
  }),
);

it('gives up if every write meets a conflict', () =>
  withLog(async ({ store, recover }) => {
    const contested = { ...store, swap: () => Promise.resolve(undefined) };
    await expect(recover('old', contested, { isRevoked: true })).rejects.toThrow('keeps writing');
  }));

it('yields to a machine that returns to the source, while it recovers into another location', () =>
  withLog(async ({ store, run, interrupted, recover }) => {
    const { time } = interrupted('after the restore', () => run('old', {}));
    const elsewhere = { ...memoryObjectStore(), name: 'elsewhere', time: time! };
    await expect(recover('spare', elsewhere, { from: archiveFiles(store) })).rejects.toThrow(CHANGED);
    expect(elsewhere.content.size).toBe(0);
  }));

describe.each([true, false])('into another location, for a sole writer: %s', (isForSoleWriter) => {
  const named = (name: string) => Object.assign(memoryObjectStore(), { name });

  it('closes the source, so that neither its node nor a second recovery continues', () =>
    withLog(async ({ store, launch, recover }) => {
      const flags = { isForSoleWriter, from: archiveFiles(store) };
      expect((await recover('a', named('second'), flags)).warnings.join()).not.toMatch('procedure');
      await expect(recover('b', named('third'), flags)).rejects.toThrow('has already signed');
      expect(await (await launch('old')).problem('archive-foreign')).toMatch('the log has moved');
    }));

  it('yields to a machine that returns just before the closure', () =>
    withLog(async ({ run, interrupted, recover }) => {
      const from = archiveFiles(interrupted('before the write', () => run('old', {})));
      const elsewhere = named('elsewhere');
      await expect(recover('spare', elsewhere, { isForSoleWriter, from })).rejects.toThrow(CHANGED);
      expect(elsewhere.content.size).toBe(0);
    }));

  it('resumes after its closure, and can be repeated after its end', () =>
    withLog(async ({ store, connect, recover }) => {
      const [source, elsewhere] = [connect(), named('elsewhere')];
      const flags = { isForSoleWriter, from: archiveFiles(source) };
      source.onCall = ({ method }) => {
        if (method !== 'swap') return undefined;
        source.onCall = () => 'lost';
        return 'done';
      };
      await expect(recover('spare', elsewhere, flags)).rejects.toThrow('injected failure');
      expect((await readLocation(store)).use).toMatchObject({ movedTo: 'elsewhere' });
      source.onCall = undefined;
      for (const _ of [1, 2]) expect(await recover('spare', elsewhere, flags)).toMatchObject({ cut: 1 });
    }));
});

it('closes nothing for a new location that it cannot write', () =>
  withLog(async ({ store, run, recover }) => {
    const mistyped = Object.assign(memoryObjectStore(), { name: 'mistyped' });
    mistyped.onCall = ({ method }) => (method === 'checkWritable' ? 'lost' : undefined);
    await expect(recover('spare', mistyped, { from: archiveFiles(store) })).rejects.toThrow('has not taken');
    await run('old', { finds: ['before'] });
  }));

it('yields before it changes the data of a plain node, too', () =>
  withLog(async ({ run, connect, interrupted, recover }) => {
    const plain = { isForSoleWriter: false };
    const returning = interrupted('after the restore', () => run('old', { adds: ['after'] }));
    await expect(recover('spare', returning, plain)).rejects.toThrow(CHANGED);
    expect(await recover('spare', connect(), plain)).toMatchObject({ cut: 2 });
  }));

it('refuses before the restore if the manifest changes while it waits for silence', () =>
  withLog(async ({ store, launch, recover }) => {
    await (
      await launch('old')
    ).started;
    let tag = 'first';
    const get: typeof store.get = async (name) => {
      const stored = await store.get(name);
      return stored && { ...stored, tag, ageMs: SILENCE_MS - 1 };
    };
    const recovering = recover('spare', { ...store, get }, { onWait: () => void (tag = 'second') });
    await expect(recovering).rejects.toThrow('another machine writes memory');
  }));

it('fails without a takeover for a sole writer, and only warns for a plain node', () =>
  withLog(async ({ connect, recover }) => {
    const readOnly = connect();
    readOnly.onCall = ({ method }) => (method === 'checkWritable' ? 'lost' : undefined);
    await expect(recover('old', readOnly)).rejects.toThrow('has not taken over the archive');
    const { warnings } = await recover('old', readOnly, { isForSoleWriter: false });
    expect(warnings).toEqual([expect.stringMatching('has not taken over the archive')]);
  }));

it('fails without a takeover for a plain node that has evicted events', () =>
  withLog(async ({ cluster, connect, key }) => {
    const archive = connect();
    archive.onCall = () => 'lost';
    const signer = readLogKey(key.logKeyPath, {});
    const trustRoot = parseTrust(readFileSync(join(cluster.path, 'log_key.pem.pub'), 'utf8'));
    const state = { balloon: { size: 1 }, archiveFloor: 1, sealed: { evictedEnd: 256 } } as StateReader;
    const takeover = {
      path: cluster.path,
      archive,
      signer,
      key: signer.verifier,
      trustRoot,
      watched: [],
      leaving: [],
    };
    const checking = checkTakeover(state, { ...takeover, archiveState: { kind: 'omitted' } });
    await expect(checking).rejects.toMatchObject({
      hint: expect.stringMatching('for its evicted events') as unknown,
    });
  }));

it('signs nothing in a dry run, and writes only a probe', () =>
  withLog(async ({ cluster, store, connect, recover, key }) => {
    const refuse = (): never => {
      throw new Error('a dry run has signed');
    };
    const signer = { ...readLogKey(key.logKeyPath, {}), signManifest: refuse, signCheckpoint: refuse };
    for (const archive of [connect(), Object.assign(memoryObjectStore(), { name: 'empty' })]) {
      await recover('spare', archive, { signer, from: archiveFiles(store), isDryRun: true });
      const writes = archive.calls.filter(({ method }) => !/^(?:get|list)/.test(method));
      expect(writes).toEqual([{ method: 'checkWritable', name: '' }]);
    }
    expect(existsSync(join(cluster.path, 'spare'))).toBe(false);
  }));
