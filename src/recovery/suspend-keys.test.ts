import { join } from 'node:path';
import { readdir, writeFile } from 'node:fs/promises';
import { filesOfLog, memoryFiles } from '../../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { retention, salt, secret } from '../../testutils/fixtures/replay-inputs.ts';
import { isReady, joining, withTestCluster, type TestCluster } from '../../testutils/fixtures/servers.ts';
import { keyOfSeed, signedLog, type BatchInput } from '../../testutils/fixtures/signed-log.ts';
import { createArchiver } from '../archive/archiver.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { formatPrivateKey } from '../crypto/keys.ts';
import { TABLES } from '../features/tables.ts';
import { credentialEvent, credentialStatus } from '../protocol/system-events/credential.ts';
import { recover } from './recover.ts';
import { systemRequest } from '../state/request.ts';
import { type Node } from '../node/node.ts';
import { restore } from './restore.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { CHECKPOINT } from '../archive/signed-notes.ts';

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
  payloadRequest(['one', 'two'], { tenants: [undefined, 'acme'] }),
  create(1),
  create(2),
];
const keysOf = ({ reader: { view } }: Node) =>
  ['key1', 'key2'].map((name) => credentialStatus(view, view.credentials.get(name)!));

/** Only `next` covers `pending`, as after an archiver has crashed. */
async function archive(cluster: TestCluster, pending: readonly BatchInput[] = []) {
  const [files, log] = [memoryFiles(), signedLog([...before, ...pending])];
  const location = { files, hash, log: log.trust.log };
  await createArchiver({ ...location, source: filesOfLog(log, before.length) }).advance();
  const checkpoint = files.content.get(CHECKPOINT)!;
  await createArchiver({ ...location, source: filesOfLog(log) }).advance();
  files.content.set(CHECKPOINT, checkpoint);
  const logKeyPath = join(cluster.path, 'key.pem');
  await writeFile(logKeyPath, formatPrivateKey(keyOfSeed(1)), { mode: 0o600 });
  return { ...location, logKeyPath, tables: TABLES, path: join(cluster.path, 'data') };
}

it('suspends all keys when a restore that included next is repeated as writable', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster, [payloadRequest(['new']), retention({ hold: true })]);
    expect(await restore({ ...options, skipsPayloads: true })).toMatchObject({ size: 7, mode: 'read-only' });
    expect(await restore({ ...options, acceptsDataLoss: true })).toMatchObject({
      before: 7,
      size: 7,
      appended: 1,
      mode: 'writable',
      payloads: { present: 3, withheld: 0 },
    });
    // A suspension was appended, so this is rejected, but the directory still opens.
    await expect(restore(options)).rejects.toThrow('holds more events');
    expect(await readdir(options.path)).not.toContain('restoring.json');
    const { node } = await cluster.start('data', { logKeyPath: options.logKeyPath, storeEvents: true });
    expect(keysOf(node)).toEqual(['suspended', 'suspended']);
  }));

it('suspends all keys when qed recover makes a restored directory writable', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster);
    const { path, logKeyPath } = options;
    expect(await restore(options)).toMatchObject({ mode: 'read-only', appended: 0 });
    expect(await recover({ path, logKeyPath, nodeId: 'data' })).toMatchObject({ isRecovered: true, size: 5 });
    expect(keysOf((await cluster.start('data', { logKeyPath })).node)).toEqual(['suspended', 'suspended']);
  }));

it('suspends all keys when qed recover follows a start, and replicates that', () =>
  withTestCluster(async (cluster) => {
    const options = await archive(cluster);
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
