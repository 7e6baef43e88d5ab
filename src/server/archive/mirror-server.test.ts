import { filesOfLog } from '../../../testutils/fakes/memory-files.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { singleKey } from '../http-toolkit/auth.ts';
import { archiveFiles } from './open-archive.ts';
import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { publishLog } from '../../../testutils/fixtures/publish-log.ts';
import { buildMirror } from './mirror-server.ts';
import { silent } from '../../../testutils/fixtures/silent-logger.ts';

const random = seededRandom(3);
const log = signedLog([200, 300].map((size) => Array.from({ length: size }, () => random.bytes(32))));

it('serves immutable files like a node, and private files only with a key', async () => {
  const store = memoryObjectStore();
  await publishLog(store, log);
  const files = archiveFiles(store);
  const node = filesOfLog(log);
  const key = 'a key that is long enough for everybody';
  for (const eventKeys of [undefined, [], [singleKey(key)]]) {
    const app = await buildMirror({
      files,
      eventKeys,
      publicProofs: true,
      allowedHosts: ['mirror.example'],
      logger: silent,
    });
    const get = (url: string, headers = {}) =>
      app.inject({ url, headers: { host: 'mirror.example', ...headers } });
    for (const path of ['checkpoint', 'tile/0/000', 'tile/entries/001.p/244', 'tile/entries/000.p/200']) {
      const { statusCode, rawPayload } = await get(`/${path}`);
      expect([path, statusCode]).toEqual([path, 200]);
      expect(new Uint8Array(rawPayload)).toEqual((await node.get(path))!.bytes);
    }
    for (const path of ['tile/0/002', 'tile/0/%2e%2e%2flog', 'tile/0/1'])
      expect((await get(`/${path}`)).statusCode).toBe(404);
    expect((await get('/private/headers/000/0')).statusCode).toBe(eventKeys?.length ? 401 : 404);
    expect((await get('/private/headers/000/0', { 'api-key': key })).statusCode).toBe(
      eventKeys?.length ? 200 : 404,
    );
    await app.close();
  }
});

it('serves only chunks as private files', async () => {
  const store = memoryObjectStore();
  await publishLog(store, log);
  const files = archiveFiles(store);
  const foreign = ['key.pem', 'private/key.pem'];
  for (const path of foreign) await store.create(path, Buffer.from('secret\n'));
  const key = 'a key that is long enough for everybody';
  const app = await buildMirror({ files, eventKeys: [singleKey(key)], logger: silent });
  const statuses: number[] = [];
  for (const path of ['checkpoint', 'private/payloads/000/0', ...foreign])
    statuses.push((await app.inject({ url: `/${path}`, headers: { 'api-key': key } })).statusCode);
  await app.close();
  expect(statuses).toEqual([200, 200, 404, 404]);
});
