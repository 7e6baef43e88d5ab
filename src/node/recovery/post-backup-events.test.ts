import { join } from 'node:path';
import { readdir, writeFile } from 'node:fs/promises';
import { filesOfLog, memoryFiles } from '../../../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import {
  closing,
  erasureOf,
  retention,
  salt,
  secret,
  userRule,
} from '../../../testutils/fixtures/replay-inputs.ts';
import { isReady, joining, withTestCluster, type TestCluster } from '../../../testutils/fixtures/servers.ts';
import { keyOfSeed, signedLog, type BatchInput } from '../../../testutils/fixtures/signed-log.ts';
import { createArchiver } from '../../archive/archiver.ts';
import { verifyBackup } from '../../archive/backups.ts';
import { encodeChunk, PAYLOADS } from '../../archive/chunks.ts';
import { nativeHash as hash } from '../../crypto/hash-node.ts';
import { formatPrivateKey } from '../../crypto/keys.ts';
import { TABLES } from '../../features/tables.ts';
import { credentialEvent, credentialStatus } from '../../protocol/system-events/credential.ts';
import { erasureEvent } from '../../protocol/system-events/erasure.ts';
import { retentionEvent } from '../../protocol/system-events/retention.ts';
import { recover } from '../../server/recover.ts';
import { systemRequest } from '../../state/request.ts';
import { openTileSource } from '../archive/tile-source.ts';
import { type Node } from '../node.ts';
import { restore } from './restore.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { CHECKPOINT, readNote } from '../../archive/signed-notes.ts';
import { openPrivateReaders } from '../../archive/private-reader.ts';
import { openCheckpoint } from '../../crypto/checkpoint.ts';
import { nativeVerify } from '../../crypto/ed25519-node.ts';
import { readFinalConfig } from '../../features/closing/final-config.ts';
import { recordSuccessorAfterLoss } from '../../features/closing/create-successor.ts';
import { createLogSigner } from '../../crypto/signer.ts';
import { initSuccessor } from '../../features/closing/service.ts';
import { openTree } from '../../replay/tile-reader.ts';

const change = { salt, tenant: null, keyHash: null, scopes: [] };
const create = (id: number) =>
  systemRequest(hash, credentialEvent, {
    ...change,
    action: 'create',
    name: `key${id}`,
    keyHash: new Uint8Array(32).fill(id),
    scopes: ['read'],
  });
const before = [
  secret,
  payloadRequest(['kept', 'erased'], { tenants: [undefined, 'acme'] }),
  create(1),
  create(2),
];
const after = [
  payloadRequest(['lost', 'lost too']),
  systemRequest(
    hash,
    erasureEvent,
    {
      salt,
      reason: 'test',
      ranges: [
        [1, 5],
        [6, 6],
      ],
    },
    { tenant: 'acme' },
  ),
  erasureOf(5),
  systemRequest(hash, credentialEvent, { ...change, action: 'revoke', name: 'key1' }),
];
const keysOf = ({ reader: { view } }: Node) =>
  ['key1', 'key2'].map((name) => credentialStatus(view, view.credentials.get(name)!));
const storedIn = async ({ reader }: Node) => (await reader.payloads([1, 2])).map(Boolean);

/** The backup's chunk still has the erased payload, so the restore has to apply the erasure. */
async function archive(
  cluster: TestCluster,
  first: readonly BatchInput[],
  rest: readonly BatchInput[],
  timeOf?: (index: number) => number,
) {
  const times = timeOf ? { timeOf } : {};
  const [files, log] = [memoryFiles(), signedLog([...first, ...rest], times)];
  const location = { files, hash, log: log.trust.log };
  await createArchiver({
    ...location,
    source: filesOfLog(signedLog(first, times)),
  }).advance();
  const old = new Map(files.content);
  await createArchiver({ ...location, source: filesOfLog(log) }).advance();
  files.content.set('backups/old', old.get('checkpoint')!);
  files.content.set('private/payloads/000/0', old.get('private/payloads/000/0')!);
  const logKeyPath = join(cluster.path, 'key.pem');
  await writeFile(logKeyPath, formatPrivateKey(keyOfSeed(1)), { mode: 0o600 });
  return {
    ...location,
    logKeyPath,
    tables: TABLES,
    path: join(cluster.path, 'data'),
    checkpointPath: 'backups/old',
  };
}

it('logs later erasures and revocations again, then suspends all keys', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster, before, after);
    expect(await restore({ ...options, acceptsFork: true })).toMatchObject({
      mode: 'writable',
      size: 5,
      appended: 3,
      unapplied: [],
    });
    const { node } = await cluster.start('data', { logKeyPath: options.logKeyPath, storeEvents: true });
    expect(await storedIn(node)).toEqual([true, false]);
    expect(keysOf(node)).toEqual(['revoked', 'suspended']);
    expect(erasureEvent.decode(node.reader.systemPayload(5)!)?.ranges).toEqual([[1, 4]]);
    await node.writer.add(payloadRequest(['new']));
    const files = openTileSource(node, () => node.reader.latest().signedSnapshot.checkpoint);
    const replayed = await restore({
      ...options,
      files,
      checkpointPath: undefined,
      path: join(cluster.path, 'again'),
    });
    expect(replayed.payloads).toEqual({ present: 2, erased: 1, expired: 0, withheld: 0 });
  }));

it('omits erased payloads from a read-only restore, and appends nothing', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster, before, after);
    const restored = await restore({ ...options, acceptsDataLoss: true });
    expect(restored).toMatchObject({ mode: 'superseded', appended: 0, payloads: { present: 1, erased: 1 } });
    expect(restored.unapplied).toEqual([
      expect.stringContaining('erasure at version 7'),
      expect.stringContaining('revocation at version 9'),
    ]);
    expect(await storedIn((await cluster.start('data', { logKeyPath: options.logKeyPath })).node)).toEqual([
      true,
      false,
    ]);
  }));

it('logs later retention policies again, in order with the erasures', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(
      cluster,
      [retention({ hold: true }), payloadRequest(['kept', 'erased']), secret],
      [retention(), erasureOf(2), retention({ hold: true, tenant: 'acme' })],
    );
    expect(await restore({ ...options, acceptsFork: true })).toMatchObject({ appended: 3, unapplied: [] });
    const { node } = await cluster.start('data', { logKeyPath: options.logKeyPath });
    expect(await storedIn(node)).toEqual([true, false]);
    expect(retentionEvent.decode(node.reader.systemPayload(6)!)).toMatchObject({
      hold: true,
      tenant: 'acme',
    });
  }));

it('reports a later hold that it cannot log', () =>
  withTestCluster(async (cluster) => {
    const later = [secret, retention({ hold: true, tenant: 'acme' })];
    const options = await archive(cluster, [payloadRequest(['kept'])], later);
    expect(await restore({ ...options, acceptsFork: true })).toMatchObject({
      appended: 0,
      unapplied: [expect.stringContaining('retention policy at version 2')],
    });
  }));

it('does not log an erasure that violates the minimum age at the time of the restore', () =>
  withTestCluster(async (cluster) => {
    const first = [retention({ minimumAgeMs: 1_000 }), payloadRequest(['kept', 'erased'])];
    const options = await archive(cluster, first, [erasureOf(2)], (index) => 2_000 * index);
    expect(await restore({ ...options, acceptsFork: true, now: () => 2_500 })).toMatchObject({
      appended: 0,
      unapplied: [expect.stringContaining('minimum age')],
    });
    expect(await storedIn((await cluster.start('data', { logKeyPath: options.logKeyPath })).node)).toEqual([
      true,
      false,
    ]);
  }));

it('fails the verification of a backup that still has a payload that was erased later', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster, before, after);
    await expect(verifyBackup(options, 'old', () => undefined)).rejects.toThrow('version 7 erases it');
  }));

it('reports later events that it cannot read', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster, before, after);
    options.files.content.delete('private/headers/000/5');
    expect((await restore(options)).unapplied).toEqual([expect.stringContaining('private/headers/000/5')]);
  }));

it('withholds a payload whose later erasure is unreadable', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster, before, after);
    const { content } = options.files;
    content.set('private/payloads/000/0', encodeChunk(PAYLOADS, [undefined, undefined, { erasedBy: 7 }]));
    content.delete('private/headers/000/5');
    expect((await restore(options)).payloads).toMatchObject({ erased: 0, withheld: 2 });
  }));

it('logs later label rules again', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster, [payloadRequest(['kept'])], [userRule]);
    expect(await restore({ ...options, acceptsFork: true })).toMatchObject({ appended: 1, unapplied: [] });
    const { node } = await cluster.start('data', { logKeyPath: options.logKeyPath });
    expect(node.reader.view.rules.values()).toMatchObject([{ rules: [{ name: 'user' }] }]);
  }));

it('reports a missing checkpoint, which hides the later events', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster, before, after);
    for (const path of ['checkpoint', 'next']) options.files.content.delete(path);
    expect((await restore(options)).unapplied).toEqual([expect.stringContaining('checkpoint is missing')]);
  }));

describe('after an archiver crashed before it replaced the checkpoint', () => {
  const hold = retention({ hold: true });
  const successor = createLogSigner('example.org/next', keyOfSeed(2)).verifier;

  /** The backup has `before`, the checkpoint also `archived`, and only `next` has `pending`. */
  async function crashed(
    cluster: TestCluster,
    archived: readonly BatchInput[],
    pending: readonly BatchInput[],
  ) {
    const options = await archive(cluster, before, archived);
    const files = memoryFiles({
      content: options.files.content,
      onPut: (path) => (path === CHECKPOINT ? 'lost' : undefined),
    });
    const source = filesOfLog(signedLog([...before, ...archived, ...pending]));
    await expect(createArchiver({ ...options, files, source }).advance()).rejects.toMatchObject({
      code: 'store-failed',
    });
    const intact = memoryFiles({ content: files.content });
    return { ...options, files: intact, old: options.log, oldKeys: [keyOfSeed(1)], successor };
  }

  it('keeps a backup of that checkpoint read-only', () =>
    withTestCluster(async (cluster) => {
      expect(await restore({ ...(await crashed(cluster, [], [hold])), acceptsDataLoss: true })).toMatchObject(
        {
          size: 5,
          mode: 'superseded',
          unapplied: [expect.stringContaining('retention policy at version 5')],
        },
      );
    }));

  it.each([
    { lost: '', appended: 3, unapplied: [] },
    { lost: 'private/headers/000/6', appended: 2, unapplied: [expect.stringContaining('headers/000/6')] },
  ])('logs a pending hold again, or reports it: $lost', ({ lost, ...expected }) =>
    withTestCluster(async (cluster) => {
      const options = await crashed(cluster, [userRule], [hold]);
      options.files.content.delete(lost);
      expect(await restore({ ...options, acceptsFork: true })).toMatchObject(expected);
    }),
  );

  it('repeats a restore that included next', () =>
    withTestCluster(async (cluster) => {
      const options = {
        ...(await crashed(cluster, [], [payloadRequest(['new']), hold])),
        checkpointPath: undefined,
      };
      expect(await restore({ ...options, skipsPayloads: true })).toMatchObject({
        size: 7,
        mode: 'read-only',
      });
      expect(await restore({ ...options, acceptsDataLoss: true })).toMatchObject({
        before: 7,
        size: 7,
        mode: 'writable',
        payloads: { present: 3, withheld: 0 },
      });
      // A suspension was appended, so this is rejected, but the directory still opens.
      await expect(restore(options)).rejects.toThrow('holds more events');
      expect(await readdir(options.path)).not.toContain('restoring.json');
      const { node } = await cluster.start('data', { logKeyPath: options.logKeyPath, storeEvents: true });
      expect(node.reader.version).toBe(7);
    }));

  it.each([undefined, 'old'])('verifies the erasures that only next has: backup %s', (name) =>
    withTestCluster(async (cluster) => {
      const unerased = (await archive(cluster, before, [])).files.content.get('private/payloads/000/0')!;
      const options = await crashed(cluster, [userRule], [erasureOf(1)]);
      const { content } = options.files;
      const verify = () => verifyBackup(options, name, () => undefined);
      const incomplete = (text: string) => ({
        code: 'busy',
        message: expect.stringContaining(text) as string,
      });
      expect((await verify()).payloads).toMatchObject({ present: 1, erased: 1, withheld: 0 });
      content.set('private/payloads/000/0', unerased);
      await expect(verify()).rejects.toMatchObject(incomplete('version 6 erases it'));
      content.delete('private/headers/000/6');
      await expect(verify()).rejects.toMatchObject(incomplete('headers/000/6'));
      content.delete('tile/entries/000.p/7');
      await expect(verify()).rejects.toMatchObject(incomplete('000.p/7'));
      content.set('next', Uint8Array.of(0xff));
      await expect(verify()).rejects.toMatchObject(incomplete('corrupt'));
    }),
  );

  it('proves an erasure in a backup with next', () =>
    withTestCluster(async (cluster) => {
      const { payloads } = await restore(await crashed(cluster, [userRule], [erasureOf(1)]));
      expect(payloads).toMatchObject({ erased: 1, withheld: 0 });
    }));

  it('neither continues nor replaces a log that was closed', () =>
    withTestCluster(async (cluster) => {
      const options = await crashed(cluster, [], [closing]);
      expect(await restore({ ...options, acceptsFork: true })).toMatchObject({ mode: 'superseded' });
      await expect(recover(options)).rejects.toThrow('the log has ended');
      await expect(recordSuccessorAfterLoss(options)).rejects.toThrow('the log is closed');
      options.files.content.set(CHECKPOINT, options.files.content.get('next')!);
      await expect(recordSuccessorAfterLoss(options)).rejects.toThrow('the log is closed');
    }));

  it('names a successor after a fork only if the loss is accepted', () =>
    withTestCluster(async (cluster) => {
      const options = await crashed(cluster, [userRule], [hold]);
      const fork = await filesOfLog(signedLog([...before, hold])).get(CHECKPOINT);
      options.files.content.set('backups/fork', fork!.bytes);
      await expect(recordSuccessorAfterLoss(options)).rejects.toThrow(
        /--accept-data-loss is required: backups\/fork .* conflicting histories/,
      );
      expect(options.files.content.has('successor')).toBe(false);
      expect(await recordSuccessorAfterLoss({ ...options, acceptsDataLoss: true })).toMatchObject({
        size: 7,
      });
    }));

  it('reports a checkpoint that is older than the end of the log', () =>
    withTestCluster(async (cluster) => {
      const options = await crashed(cluster, [], [hold]);
      const { content } = options.files;
      await recordSuccessorAfterLoss(options);
      for (const path of [CHECKPOINT, 'next']) content.set(path, content.get('backups/old')!);
      expect(await restore({ ...options, checkpointPath: undefined })).toMatchObject({ size: 5, signed: 6 });
    }));

  it.each([
    { state: 'complete', size: 8 },
    { state: 'without headers', size: 5 },
    { state: 'without payloads', size: 5 },
    { state: 'not yet erased', size: 5 },
  ])('ends a lost log at size $size if next is $state', ({ state, size }) =>
    withTestCluster(async (cluster) => {
      const unerased = (await archive(cluster, before, [])).files.content.get('private/payloads/000/0')!;
      const options = await crashed(
        cluster,
        [],
        [payloadRequest(['new'], { tenants: ['acme'] }), erasureOf(1), hold],
      );
      const { content } = options.files;
      if (state === 'without headers') content.delete('private/headers/000/5');
      if (state === 'without payloads') content.delete('private/payloads/000/5');
      if (state === 'not yet erased') content.set('private/payloads/000/0', unerased);
      const acceptsDataLoss = state !== 'complete';
      expect(await recordSuccessorAfterLoss({ ...options, acceptsDataLoss })).toMatchObject({ size });
      expect(await verifyBackup({ ...options, scope: 'headers' }, undefined, () => undefined)).toMatchObject({
        size,
      });
    }),
  );
});

it('suspends all keys when qed recover makes a restored directory writable', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster, before, []);
    const { path, logKeyPath } = options;
    expect(await restore(options)).toMatchObject({ mode: 'read-only', appended: 0, unapplied: [] });
    expect(await recover({ path, logKeyPath, nodeId: 'data' })).toMatchObject({ isRecovered: true, size: 5 });
    expect(keysOf((await cluster.start('data', { logKeyPath })).node)).toEqual(['suspended', 'suspended']);
  }));

it('does not recover a backup that lacks a later hold', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster, before, [retention({ hold: true })]);
    await restore(options);
    await expect(recover(options)).rejects.toThrow('has continued after the restored backup');
    await restore({ ...options, checkpointPath: undefined });
    expect(await recover(options)).toMatchObject({ isRecovered: true, size: 6 });
  }));

it('recovers a backup once it is restored with the fork accepted', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster, before, after);
    await restore(options);
    await restore({ ...options, acceptsFork: true });
    expect(await recover(options)).toMatchObject({ isRecovered: true });
  }));

it('suspends all keys when qed recover follows a start, and replicates that', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster, before, []);
    const { path, logKeyPath } = options;
    await restore(options);
    await cluster.stop(await cluster.start('data', { logKeyPath }));
    expect(await recover({ path, logKeyPath })).toMatchObject({ isRecovered: true });
    const first = await cluster.start('data', { logKeyPath });
    expect(await first.node.writer.add(payloadRequest(['new']))).toMatchObject({ versionFirst: 6 });
    const second = await cluster.start('second', { ...joining(first), logKeyPath });
    await until('the new node is ready', () => isReady(second));
    for (const { node } of [first, second]) expect(keysOf(node)).toEqual(['suspended', 'suspended']);
  }));

it.each([
  { end: 'lost', rest: [], status: 'suspended' },
  { end: 'closed', rest: [closing], status: 'active' },
])('leaves keys $status in the successor of a $end log', ({ rest, status }) =>
  withTestCluster(async (cluster) => {
    const old = signedLog([...before, ...rest]);
    const [files, { log }] = [filesOfLog(old), old.trust];
    const checkpoint = openCheckpoint((await readNote(files, CHECKPOINT))!, log, nativeVerify);
    const tree = await openTree({ files, hash, checkpoint });
    const config = await readFinalConfig(tree, openPrivateReaders(files).headers);
    const { node } = await cluster.start('next', { origin: 'example.org/next' });
    await initSuccessor(node, { origin: log.name, size: checkpoint.size, root: checkpoint.root }, config);
    expect(keysOf(node)).toEqual([status, status]);
  }),
);
