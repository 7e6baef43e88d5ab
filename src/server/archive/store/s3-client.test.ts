import { once } from 'node:events';
import { createServer } from 'node:http';
import { boundPort } from '../../../core/base/address.ts';
import { Cleanup } from '../../../core/base/cleanup.ts';
import { freePort } from '../../../../testutils/fixtures/temp.ts';
import { createS3Client, type S3Response } from './s3-client.ts';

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
