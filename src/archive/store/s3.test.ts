import { hash } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { resolveBucket } from './s3-credentials.ts';
import { type WritableFiles } from '../../storage/archive-files.ts';
import { openBucket } from './s3.ts';

const BODY = Uint8Array.of(1, 2, 3);

/** One server acts as S3 and as the container credentials endpoint. */
async function withBucket(
  environment: (url: string, directory: string) => Record<string, string>,
  work: (put: () => Promise<IncomingHttpHeaders>) => Promise<void>,
): Promise<void> {
  let headers: IncomingHttpHeaders = {};
  let issued = 0;
  const server = createServer((request, response) => {
    request.resume();
    if (request.url !== '/role') headers = request.headers;
    else issued++;
    const Expiration = new Date(Date.now() + 1_000).toISOString();
    response.end(
      JSON.stringify({ AccessKeyId: `ROLE${issued}`, SecretAccessKey: 's', Token: 't', Expiration }),
    );
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const original = process.env;
  let files: WritableFiles | undefined;
  try {
    await withTempDir(async (HOME) => {
      process.env = { HOME, AWS_EC2_METADATA_DISABLED: 'true', ...environment(url, HOME) };
      const bucket = (files = openBucket(await resolveBucket('s3://bucket/log'), { isConditional: true }));
      await work(() => bucket.put('file', BODY, 'new').then(() => headers));
    });
  } finally {
    process.env = original;
    await files?.close();
    server.closeAllConnections();
    server.close();
  }
}

it('sends the signed checksum that Object Lock requires', () =>
  withBucket(
    (url) => ({ AWS_ENDPOINT_URL: url, AWS_ACCESS_KEY_ID: 'STATIC', AWS_SECRET_ACCESS_KEY: 's' }),
    async (put) => {
      const headers = await put();
      expect(headers['content-md5']).toBe(hash('md5', BODY, 'base64'));
      expect(headers.authorization).toMatch(/Credential=STATIC\/.*content-md5/);
    },
  ));

it('signs with role credentials and refreshes them when they expire', () =>
  withBucket(
    (url) => ({ AWS_ENDPOINT_URL: url, AWS_CONTAINER_CREDENTIALS_FULL_URI: `${url}/role` }),
    async (put) => {
      const headers = await put();
      expect(headers.authorization).toMatch('Credential=ROLE1/');
      expect(headers['x-amz-security-token']).toBe('t');
      await until('new credentials are used', async () => /ROLE[2-9]/.test((await put()).authorization!));
    },
  ));

it('reads credentials, region and endpoint from a profile', () =>
  withBucket(
    (url, directory) => {
      const file = join(directory, 'config');
      const keys = 'aws_access_key_id=PROFILE\naws_secret_access_key=s';
      writeFileSync(file, `[profile audit]\nregion=eu-west-1\nendpoint_url=${url}\n${keys}\n`);
      return { AWS_CONFIG_FILE: file, AWS_PROFILE: 'audit' };
    },
    async (put) => expect((await put()).authorization).toMatch(/Credential=PROFILE\/\d+\/eu-west-1\//),
  ));

it('sends anonymous requests only when no credential source is configured', async () => {
  await withBucket(
    (url) => ({ AWS_ENDPOINT_URL: url }),
    async (put) => expect((await put()).authorization).toBeUndefined(),
  );
  await withBucket(
    (url) => ({ AWS_ENDPOINT_URL: url, AWS_PROFILE: 'missing' }),
    (put) => expect(put()).rejects.toMatchObject({ code: 'unreachable' }),
  );
});

it('requires TLS for a remote endpoint, unless HTTP is allowed', async () => {
  const remote = { AWS_ENDPOINT_URL: 'http://store.example' };
  const run = (environment: Record<string, string>) =>
    withBucket(
      () => environment,
      () => Promise.resolve(),
    );
  await expect(run(remote)).rejects.toThrow('does not use TLS');
  await expect(run({ ...remote, AWS_ALLOW_HTTP: 'false' })).rejects.toThrow('does not use TLS');
  await run({ ...remote, AWS_ALLOW_HTTP: 'true' });
  await run({ AWS_ENDPOINT_URL: 'https://store.example' });
});

it('takes only NoSuchKey for a missing object, and no 412 for a conflict with one', async () => {
  const server = createServer(({ method, url }, response) => {
    const code = url!.split('/').at(-1);
    response
      .writeHead(method === 'PUT' ? 412 : 404)
      .end(code === 'html' ? '<h1>Not Found</h1>' : `<Code>${code}</Code>`);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const original = process.env;
  process.env = { AWS_ENDPOINT_URL: url, AWS_ACCESS_KEY_ID: 'STATIC', AWS_SECRET_ACCESS_KEY: 's' };
  const bucket = await resolveBucket('s3://bucket/log');
  const files = openBucket(bucket, { isConditional: true });
  try {
    expect(await files.get('NoSuchKey')).toBeUndefined();
    await files.remove('NoSuchKey');
    await expect(files.put('NoSuchKey', new Uint8Array(1), 'new')).rejects.toThrow('status 412');
    for (const path of ['html', 'NoSuchBucket']) {
      await expect(files.get(path)).rejects.toThrow('status 404');
      await expect(files.remove(path)).rejects.toThrow('status 404');
    }
  } finally {
    process.env = original;
    await files.close();
    server.close();
  }
});
