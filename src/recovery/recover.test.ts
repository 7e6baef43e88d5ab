import { randomBytes } from 'node:crypto';
import { readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { memoryFiles } from '../../testutils/fakes/memory-files.ts';
import {
  add,
  codeOf,
  has,
  isReady,
  joining,
  withTestCluster,
  type TestCluster,
} from '../../testutils/fixtures/servers.ts';
import { witness } from '../../testutils/fixtures/signed-log.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { restore } from './restore.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { parsePolicy } from '../crypto/policy.ts';
import { nodeDisk } from '../storage/disk.ts';
import { openWal } from '../consensus/wal/wal.ts';
import { preparedOnce } from '../server/cluster.suite.ts';
import { recover, type RecoverOptions } from './recover.ts';
import { type Server, type ServerOptions } from '../server/server.ts';
import { TABLES } from '../features/tables.ts';
import { setRetention } from '../features/retention/service.ts';

const recoverIn = ({ path }: TestCluster, name: string, more: Partial<RecoverOptions> = {}) =>
  recover({ path: join(path, name), logKeyPath: join(path, 'log_key.pem'), ...more });
const mirrorWith = (note: string | undefined) => ({
  mirrors: [{ name: 'mirror', checkpoint: () => Promise.resolve(note) }],
});

async function append(server: Server, event: string): Promise<string> {
  await until('the node is ready', () => isReady(server));
  expect(await add(server, event)).toEqual({ status: 201 });
  return server.node.reader.latest().signedSnapshot.checkpoint;
}

/** Starts node a, appends an event and stops it. Returns the checkpoint. */
async function appendOnce(
  cluster: TestCluster,
  event: string,
  more?: Partial<ServerOptions>,
): Promise<string> {
  const server = await cluster.start('a', more);
  const checkpoint = await append(server, event);
  await cluster.stop(server);
  return checkpoint;
}

/** Leaves node a like a follower that has stored a record and has not seen its commit. */
async function appendToWalOnly(cluster: TestCluster, event: string): Promise<string> {
  await cluster.copy('a');
  const checkpoint = await appendOnce(cluster, event);
  const open = (name: string) =>
    openWal({ directory: join(cluster.path, name, 'raft'), disk: nodeDisk, random: randomBytes });
  const [newer, older] = [await open('a'), await open('a.copy')];
  const records = newer.read(older.last.index + 1, newer.last.index, Infinity);
  await older.append(records, { ...newer.hardState, commit: older.hardState.commit });
  await Promise.all([newer.close(), older.close()]);
  await cluster.restore('a');
  return checkpoint;
}

describe('quorum loss', () => {
  const oneEvent = preparedOnce((cluster) => appendOnce(cluster, 'one', { storeEvents: true }));
  const pendingRecord = preparedOnce(async (cluster) => ({
    first: await oneEvent(cluster),
    second: await appendToWalOnly(cluster, 'two'),
  }));

  it('continues from a survivor, and fences an old member until it is rebuilt', () =>
    withTestCluster(async (cluster) => {
      const a = await cluster.start('a');
      const b = await cluster.start('b', joining(a));
      await until('b votes', () => b.node.cluster.members().filter(({ isVoter }) => isVoter).length === 2);
      await append(b, 'one');
      expect(await codeOfPromise(recoverIn(cluster, 'b'))).toBe('store-locked');
      await cluster.stop(b);
      expect((await recoverIn(cluster, 'b')).checks).toContainEqual(
        expect.objectContaining({ name: 'a', code: 'busy' }),
      );
      await cluster.stop(a);
      expect(await recoverIn(cluster, 'b')).toMatchObject({ isRecovered: true, size: 1, oldMembers: ['a'] });

      const survivor = await cluster.start('b');
      await append(survivor, 'two');
      const old = await cluster.start('a');
      await until('a is fenced', () => codeOf(old) === 'node-removed');
      await cluster.stop(old);
      const rebuilt = await cluster.start('a', { ...joining(survivor), isRebuilt: true });
      await append(rebuilt, 'three');
      // Three events and the join.
      expect(rebuilt.node.reader.version).toBe(3);
    }));

  it('keeps records beyond the commit index, and does not apply them in a dry run', () =>
    withTestCluster(async (cluster) => {
      const sources = mirrorWith((await pendingRecord(cluster)).second);
      expect(await recoverIn(cluster, 'a', { ...sources, isDryRun: true })).toMatchObject({
        status: 'incomplete',
        checks: expect.arrayContaining([
          expect.objectContaining({ name: 'mirror', isDeferred: true }),
        ]) as unknown,
        isRecovered: false,
        size: 1,
        pending: 1,
      });
      for (let run = 0; run < 2; run++)
        expect(await recoverIn(cluster, 'a', sources)).toMatchObject({ isRecovered: true, size: 2 });
      expect(has(await cluster.start('a'), 'two')).toBe(true);
    }));

  it('does not start if those records contradict a checkpoint', () =>
    withTestCluster(async (cluster) => {
      await oneEvent(cluster);
      await cluster.copy('a');
      const sources = mirrorWith(await appendOnce(cluster, 'committed'));
      await cluster.restore('a');
      await rm(join(cluster.path, 'a.copy'), { recursive: true });
      await appendToWalOnly(cluster, 'overwritten by a later leader');
      expect(await recoverIn(cluster, 'a', sources)).toMatchObject({ status: 'failed', isRecovered: false });
      expect(await codeOfPromise(cluster.start('a'))).toBe('node-mismatch');
    }));

  it('queries a witness again once those records are applied', () =>
    withTestCluster(async (cluster) => {
      await pendingRecord(cluster);
      const witnesses = {
        policy: parsePolicy(`witness w ${witness(3).vkey} http://witness.example\nquorum none\n`),
        isOpen: true,
        // It has cosigned another tree of size 2.
        post: (_url: string, body: Uint8Array) =>
          Promise.resolve({
            status: Buffer.from(body).toString().startsWith('old 2') ? 422 : 409,
            bytes: encodeUtf8('2\n'),
          }),
      };
      expect(await recoverIn(cluster, 'a', { witnesses })).toMatchObject({ status: 'failed', size: 2 });
    }));

  it('signs no checkpoint inside a batch for a witness', () =>
    withTestCluster(async (cluster) => {
      const server = await cluster.start('a');
      await until('the node is ready', () => isReady(server));
      await server.node.writer.add({ key: undefined, eventDigests: randomBytes(3 * 32) });
      await cluster.stop(server);
      const sizes = new Set<string | undefined>();
      const witnesses = {
        policy: parsePolicy(`witness w ${witness(3).vkey} http://witness.example\nquorum none\n`),
        isOpen: true,
        post(_url: string, body: Uint8Array) {
          sizes.add(Buffer.from(body).toString().split('\n')[3]);
          return Promise.resolve({ status: 409, bytes: encodeUtf8('1\n') });
        },
      };
      expect(await recoverIn(cluster, 'a', { witnesses })).toMatchObject({ status: 'failed' });
      expect([...sizes]).toEqual(['0']);
    }));

  it('lets no witness cosign those records', () =>
    withTestCluster(async (cluster) => {
      const { first } = await pendingRecord(cluster);
      const sizes: string[] = [];
      const witnesses = {
        policy: parsePolicy(`witness w ${witness(3).vkey} http://witness.example\nquorum none\n`),
        isOpen: true,
        post(_url: string, body: Uint8Array) {
          const [old, , origin, size] = Buffer.from(body).toString().split('\n');
          sizes.push(size!);
          const head = { origin: origin!, size: 1, root: Buffer.from(first.split('\n')[2]!, 'base64') };
          const [status, text] = old === 'old 1' ? [200, witness(3).cosign(head, 1)] : [409, '1\n'];
          return Promise.resolve({ status, bytes: encodeUtf8(text) });
        },
      };
      const mirrors = [{ name: 'mirror', checkpoint: () => Promise.reject(new Error('down')) }];
      expect(await recoverIn(cluster, 'a', { witnesses, mirrors })).toMatchObject({ isRecovered: false });
      expect(sizes).toEqual([]);
      expect(await recoverIn(cluster, 'a', { witnesses })).toMatchObject({ isRecovered: true, size: 2 });
      expect(new Set(sizes)).toEqual(new Set(['0', '1']));
    }));

  it('rejects a survivor that is behind the archive, a mirror or a witness', () =>
    withTestCluster(async (cluster) => {
      const archive = { files: memoryFiles(), everyMs: 50 };
      await oneEvent(cluster);
      await cluster.copy('a');
      const checkpoint = await appendOnce(cluster, 'two', { archive });
      const witnesses = {
        policy: parsePolicy(`witness w ${witness(3).vkey} http://witness.example\nquorum none\n`),
        isOpen: true,
        post: () => Promise.resolve({ status: 409, bytes: encodeUtf8('2\n') }),
      };
      for (const sources of [{ archive }, mirrorWith(checkpoint), { witnesses }])
        expect(await recoverIn(cluster, 'a.copy', sources)).toMatchObject({
          isRecovered: false,
          checks: [
            { name: 'data' },
            { name: 'checksums' },
            { name: 'payloads' },
            { name: 'outbox' },
            { status: 'failed', code: 'head-rollback' },
          ],
        });
      const next = archive.files.content.get('next')!;
      archive.files.content.set('next', new Uint8Array(0));
      expect(await recoverIn(cluster, 'a', { archive })).toMatchObject({ status: 'incomplete' });
      archive.files.content.set('next', next);
      expect(await recoverIn(cluster, 'a', { archive })).toMatchObject({ isRecovered: true });
    }));

  it('rejects a survivor that lacks what it has published, and starts it after a skip', () =>
    withTestCluster(async (cluster) => {
      await oneEvent(cluster);
      await cluster.copy('a');
      const files = memoryFiles();
      const a = await cluster.start('a', { archive: { files, everyMs: 50 } });
      await append(a, 'two');
      await until('it is published', () => Buffer.from(files.content.get('next') ?? []).includes('\n2\n'));
      await cluster.stop(a);
      // As after a crash on etcd, where only the outbox is written durably.
      await rm(join(cluster.path, 'a.copy/outbox'), { recursive: true });
      await rename(join(cluster.path, 'a/outbox'), join(cluster.path, 'a.copy/outbox'));
      await cluster.restore('a');
      expect(await recoverIn(cluster, 'a')).toMatchObject({
        isRecovered: false,
        checks: [
          { name: 'data' },
          { name: 'checksums' },
          { name: 'payloads' },
          { name: 'outbox', status: 'failed', code: 'head-rollback' },
        ],
      });
      expect(await recoverIn(cluster, 'a', { skippedChecks: ['outbox'] })).toMatchObject({
        isRecovered: true,
      });
      await append(await cluster.start('a'), 'three');
    }));

  it('rejects a survivor with a corrupt payload, unless the check is skipped', () =>
    withTestCluster(async (cluster) => {
      await oneEvent(cluster);
      expect(await recoverIn(cluster, 'a', { isDryRun: true })).toMatchObject({ status: 'verified' });
      const segments = join(cluster.path, 'a/segments');
      const file = join(
        segments,
        (await readdir(segments)).find((name) => name.endsWith('.payloads'))!,
      );
      const bytes = await readFile(file);
      bytes[bytes.length - 1]! ^= 1;
      await writeFile(file, bytes);
      expect(await recoverIn(cluster, 'a')).toMatchObject({
        isRecovered: false,
        checks: [
          { name: 'data' },
          { name: 'checksums', code: 'store-corrupt' },
          { name: 'payloads' },
          { name: 'outbox' },
        ],
      });
      expect(await recoverIn(cluster, 'a', { skippedChecks: ['checksums'] })).toMatchObject({
        isRecovered: false,
      });
      expect(await recoverIn(cluster, 'a', { skippedChecks: ['checksums', 'payloads'] })).toMatchObject({
        isRecovered: true,
      });
    }));

  it('rejects a survivor with the payloads of another log', () =>
    withTestCluster(async (cluster) => {
      const paths: string[] = [];
      for (const name of ['a', 'b']) {
        const server = await cluster.start(name, { storeEvents: true });
        await append(server, `payload ${name}`);
        await cluster.stop(server);
        const segments = join(cluster.path, name, 'segments');
        paths.push(
          join(
            segments,
            (await readdir(segments)).find((one) => one.endsWith('.payloads'))!,
          ),
        );
      }
      await writeFile(paths[0]!, await readFile(paths[1]!));
      expect((await recoverIn(cluster, 'a')).checks[1]).toMatchObject({
        code: 'store-corrupt',
        message: expect.stringContaining('digest') as string,
      });
    }));

  it('requires an explicit skip of an unreachable or empty source', () =>
    withTestCluster(async (cluster) => {
      await oneEvent(cluster);
      const mirrors = [{ name: 'mirror', checkpoint: () => Promise.reject(new Error('down')) }];
      for (const sources of [{ mirrors }, mirrorWith(undefined)])
        expect(await recoverIn(cluster, 'a', sources)).toMatchObject({
          status: 'incomplete',
          isRecovered: false,
        });
      expect(await recoverIn(cluster, 'a', { mirrors, skippedChecks: ['mirror'] })).toMatchObject({
        isRecovered: true,
        hasExternalCheck: false,
      });
    }));
});

describe('total loss', () => {
  const archivedEvent = preparedOnce(async (cluster) => {
    const archive = { files: memoryFiles(), everyMs: 50 };
    const a = await cluster.start('a', { archive, storeEvents: true });
    await append(a, 'one');
    await cluster.stop(a);
    return { content: archive.files.content, log: a.node.identity.signer.verifier };
  });

  async function archived(cluster: TestCluster) {
    const { content, log } = await archivedEvent(cluster);
    const archive = { files: memoryFiles(), everyMs: 50 };
    for (const [name, bytes] of content) archive.files.content.set(name, bytes);
    return {
      archive,
      options: { tables: TABLES, files: archive.files, log, hash, path: join(cluster.path, 'new') },
    };
  }

  it('keeps a restored log read-only across restarts, until data loss is accepted', () =>
    withTestCluster(async (cluster) => {
      const { options } = await archived(cluster);
      expect(await restore(options)).toMatchObject({ mode: 'read-only' });
      expect(await codeOfPromise(cluster.start('new', { engine: 'etcd' }))).toBe('read-only');
      await cluster.stop(await cluster.start('new'));
      const server = await cluster.start('new');
      const { node } = server;
      expect(has(server, 'one')).toBe(true);
      expect(codeOf(server)).toBe('read-only');
      expect((await add(server, 'two')).code).toBe('read-only');
      expect(await codeOfPromise(setRetention(node, { hold: true }))).toBe('read-only');
      expect(
        await codeOfPromise(node.cluster.admin.join({ ...node.cluster.members()[0]!, isFresh: true })),
      ).toBe('read-only');
      await cluster.stop(server);
      await recoverIn(cluster, 'new');
      await append(await cluster.start('new'), 'two');
    }));

  it('rejects a node that lacks payloads, unless the check is skipped', () =>
    withTestCluster(async (cluster) => {
      await restore({ ...(await archived(cluster)).options, skipsPayloads: true });
      expect(await recoverIn(cluster, 'new')).toMatchObject({
        status: 'incomplete',
        checks: expect.arrayContaining([
          expect.objectContaining({ name: 'payloads', code: 'payload-withheld' }),
        ]) as unknown,
      });
      expect(await recoverIn(cluster, 'new', { skippedChecks: ['payloads'] })).toMatchObject({
        isRecovered: true,
      });
    }));

  it('never makes a restore writable that lacks signed entries', () =>
    withTestCluster(async (cluster) => {
      const { archive, options } = await archived(cluster);
      const accepted = { ...options, acceptsDataLoss: true };
      expect(await restore(accepted)).toMatchObject({ mode: 'writable' });
      archive.files.content.set('next', encodeUtf8(await appendOnce(cluster, 'two')));
      expect(await restore(accepted)).toMatchObject({ mode: 'superseded' });
      expect(codeOf(await cluster.start('new'))).toBe('read-only');
    }));

  it('starts a restored node with --join-addr only if no cluster responds there', () =>
    withTestCluster(async (cluster) => {
      await restore({ ...(await archived(cluster)).options, acceptsDataLoss: true });
      const a = await cluster.start('a');
      expect(await codeOfPromise(cluster.start('new', joining(a)))).toBe('node-mismatch');
      await cluster.stop(a);
      await append(await cluster.start('new', joining(a)), 'two');
    }));

  it('uses --bootstrap-from to join a cluster, never to create one', () =>
    withTestCluster(async (cluster) => {
      const bootstrapFrom = (await archived(cluster)).archive.files;
      expect(await codeOfPromise(cluster.start('new', { bootstrapFrom }))).toBe('option-malformed');
      await append(
        await cluster.start('new', { bootstrapFrom, ...joining(await cluster.start('a')) }),
        'two',
      );
    }));
});
