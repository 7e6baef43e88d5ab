import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { join } from 'node:path';
import { boundPort } from '../../../core/base/address.ts';
import { Cleanup } from '../../../core/base/cleanup.ts';
import { freePort, withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { makeCertificates } from '../../http-toolkit/certificates.ts';
import { createS3Client, type S3Response } from './s3-client.ts';
import { resolveBucket } from './s3-credentials.ts';

const cleanup = new Cleanup();
afterAll(() => cleanup.close());

function readManifest(endpoint: string): Promise<S3Response> {
  const credentials = () => Promise.resolve(undefined);
  const client = createS3Client({
    bucket: 'audit',
    prefix: '',
    lockMs: {},
    region: 'r',
    endpoint,
    credentials,
  });
  return client.send({ action: 'read manifest', method: 'GET', key: 'manifest' }).finally(client.close);
}

it('names an endpoint that it cannot reach, and the variable that sets it', async () => {
  const endpoint = `http://127.0.0.1:${await freePort()}`;
  const read = readManifest(endpoint);
  await expect(read).rejects.toThrow(`cannot read manifest in s3://audit at ${endpoint}: connection refused`);
  await expect(read).rejects.toHaveProperty('hint', expect.stringContaining('AWS_ENDPOINT_URL'));
});

it('suggests a mistyped bucket name if access is denied', async () => {
  const server = createServer((_request, response) => response.writeHead(403).end());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  cleanup.defer(() => once(server.close(), 'close'));
  const { toError } = await readManifest(`http://127.0.0.1:${boundPort(server)}`);
  expect(toError().hint).toContain("the bucket's name");
});

describe('AWS_CA_BUNDLE', () => {
  const saved = { ...process.env };
  afterEach(() => {
    for (const name of ['AWS_CA_BUNDLE', 'AWS_ENDPOINT_URL_S3']) {
      if (saved[name] === undefined) Reflect.deleteProperty(process.env, name);
      else process.env[name] = saved[name];
    }
  });

  it('names the CA of a store that is otherwise refused', () =>
    withTempDir(async (directory) => {
      const made = await makeCertificates({ hosts: ['127.0.0.1'], days: 1, now: Date.now() });
      const pem = { cert: made.server.certificate, key: made.server.key };
      const server = createHttpsServer(pem, (_request, response) => response.end());
      await once(server.listen(0, '127.0.0.1'), 'listening');
      cleanup.defer(() => once(server.close(), 'close'));
      process.env['AWS_ENDPOINT_URL_S3'] = `https://127.0.0.1:${boundPort(server)}`;
      async function read(bundle: string): Promise<S3Response> {
        process.env['AWS_CA_BUNDLE'] = bundle;
        const credentials = () => Promise.resolve(undefined);
        const client = createS3Client({ ...(await resolveBucket('s3://audit')), credentials });
        return client.send({ action: 'read manifest', method: 'GET', key: 'manifest' }).finally(client.close);
      }
      const path = join(directory, 'ca.pem');
      await expect(read('')).rejects.toHaveProperty('hint', expect.stringContaining('AWS_CA_BUNDLE'));
      await expect(read(path)).rejects.toThrow(`AWS_CA_BUNDLE: cannot read ${path}`);
      writeFileSync(path, 'text');
      await expect(read(path)).rejects.toThrow('contains no certificate');
      writeFileSync(path, made.authority.certificate);
      expect((await read(path)).status).toBe(200);
    }));
});
