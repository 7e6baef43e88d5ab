// Conformance suite for real S3 servers, with versioning and Object Lock.
import { hash, randomUUID } from 'node:crypto';
import { type S3Server } from '../../../../testutils/e2e/harness/object-store.ts';
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { collect, describeObjectStore } from './object-store.suite.ts';
import { type ObjectStore } from './object-store.ts';
import { type Bucket } from './s3-credentials.ts';
import { openBucket } from './s3.ts';

const WITH_OBJECT_LOCK = { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } };
const first = encodeUtf8('first');
const second = encodeUtf8('second');

type OpenBucket = (settings: Partial<Bucket>) => ObjectStore;

/** Returns a function with which further tests of the same block open a bucket on the server. */
export function describeS3Server(start: () => Promise<S3Server>): OpenBucket {
  let server: S3Server;
  const opened: ObjectStore[] = [];

  function open(settings: Partial<Bucket>): ObjectStore {
    opened.push(openBucket({ ...server.bucket(randomUUID()), ...settings }));
    return opened.at(-1)!;
  }

  beforeAll(async () => {
    server = await start();
    await server.send('versioned', WITH_OBJECT_LOCK);
  });
  afterAll(async () => {
    await Promise.all(opened.map((store) => store.close()));
    await server.close();
  });

  describeObjectStore('a bucket', (work) => {
    const prefix = randomUUID();
    return work(open({ prefix }), open({ prefix }));
  });

  it('reads and deletes the old versions of an object', async () => {
    const store = open({ bucket: 'versioned', prefix: 'log' });
    await store.checkWritable();
    for (const name of ['payloads/1', 'payloads/12']) await store.create(name, first);
    await server.send('versioned', { key: 'log/payloads/1', body: second });
    await server.send('versioned', { key: 'log/payloads/1', method: 'DELETE' });
    expect(await store.get('payloads/1')).toBeUndefined();
    const old = await collect(store.listOldVersions(''));
    const found = await Promise.all(old.map(({ name, version }) => store.get(name, version)));
    expect(found.map((object) => object?.bytes)).toEqual([second, first]);

    expect(await store.remove('payloads/1')).toBe(true);
    for (const { name, version } of old) expect(await store.get(name, version)).toBeUndefined();
    expect(await collect(store.listOldVersions(''))).toEqual([]);
    expect(await collect(store.list(''))).toEqual(['payloads/12']);
  });

  it.each(['bucket', 'versioned'])('lists a current object among the versions of %s', async (bucket) => {
    const store = open({ bucket });
    await store.create('checkpoints/1', first);
    const listed = await collect(store.listVersions!('checkpoints/'));
    expect(listed.map(({ name, storedAt }) => [name, storedAt! > 0])).toEqual([['checkpoints/1', true]]);
    expect((await store.get('checkpoints/1', listed[0]!.version))?.bytes).toEqual(first);
  });

  it('locks only sealed objects that have a period, and keeps them listed', async () => {
    const store = open({ bucket: 'versioned', lockMs: { entries: 86_400_000 } });
    await store.checkWritable();
    await store.create('entries/sealed', first, 'entries');
    await store.create('entries/tail', first);
    await store.create('payloads/sealed', first, 'payloads');
    expect(await store.remove('entries/sealed')).toBe(false);
    expect(await store.remove('entries/tail')).toBe(true);
    expect(await store.remove('payloads/sealed')).toBe(true);
    expect(await collect(store.list(''))).toEqual(['entries/sealed']);
  });

  it('refuses a default retention, and lock periods without Object Lock', async () => {
    const rule = '<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule>';
    const xml = `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>${rule}</ObjectLockConfiguration>`;
    await server.send('retained', WITH_OBJECT_LOCK);
    const headers = { 'content-md5': hash('md5', xml, 'base64') };
    await server.send('retained', { query: { 'object-lock': '' }, headers, body: encodeUtf8(xml) });
    const store = open({ bucket: 'retained' });
    await expect(store.checkWritable()).rejects.toThrow('has a default retention');
    expect(await collect(store.list(''))).toEqual([]);
    await expect(open({ lockMs: { entries: 1_000 } }).checkWritable()).rejects.toThrow(
      'Object Lock is disabled',
    );
  });

  return open;
}
