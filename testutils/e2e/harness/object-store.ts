// An S3-compatible server for tests: by default SeaweedFS. Start one per test file.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createS3Client, type S3Request } from '../../../src/server/archive/store/s3-client.ts';
import { type Bucket } from '../../../src/server/archive/store/s3-credentials.ts';
import { freePort } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';
import { findProgram } from './find-program.ts';

const weed = findProgram('weed');
export const REGION = 'us-east-1';
export const KEYS = { accessKey: 'test', secretKey: 'testsecret' };
const IDENTITY = { name: 'test', credentials: [KEYS], actions: ['Admin'] };

/** The skip reason, or undefined if SeaweedFS is installed. */
export const noObjectStore =
  weed === undefined ? 'there is no weed: install seaweedfs from conda-forge' : undefined;

export interface S3Server {
  /** Standard AWS environment variables. A bucket named `bucket` exists. */
  readonly env: Readonly<Record<string, string>>;
  readonly bucket: (prefix: string, name?: string) => Bucket;
  /** Sends a request that must succeed. The default, a PUT without a key, creates the bucket. */
  readonly send: (bucket: string, request?: Partial<S3Request>) => Promise<void>;
  readonly close: () => Promise<void>;
}

/** How to run one S3 server. */
export interface S3Launch {
  readonly program: string;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly keys?: typeof KEYS;
  /** Runs once the server listens, before the first bucket is created. */
  readonly setUp?: () => Promise<void>;
  /** Files outside the server's directory, to delete after it has stopped. */
  readonly leftovers?: readonly string[];
}

/** Writes a server's configuration to `path`, which becomes its working directory. */
export type S3Launcher = (path: string, port: number) => S3Launch | Promise<S3Launch>;

/** `users` has the IAM policy of each further user, whose name is also both of its access keys. */
export async function seaweedFs(
  path: string,
  port: number,
  users: Readonly<Record<string, string>> = {},
): Promise<S3Launch> {
  const policies = Object.entries(users).map(([name, content]) => ({ name, content }));
  const others = policies.map(({ name }) => ({
    name,
    credentials: [{ accessKey: name, secretKey: name }],
    policyNames: [name],
  }));
  await writeFile(join(path, 's3.json'), JSON.stringify({ identities: [IDENTITY, ...others], policies }));
  const args = `server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.peers=none -master.telemetry=false
    -master.volumeSizeLimitMB=1024 -volume.max=100 -volume.minFreeSpace=0 -filer.localSocket=filer.sock
    -s3 -s3.config=s3.json -s3.localSocket=s3.sock -s3.port.iceberg=0`.split(/\s+/);
  // With its IAM API, SeaweedFS ignores the policies in its configuration.
  if (policies.length > 0) args.push('-s3.iam=false');
  const sockets: string[] = [];
  for (const service of ['master', 'volume', 'filer', 's3']) {
    const http = service === 's3' ? port : await freePort();
    const grpc = await freePort();
    args.push(`-${service}.port=${http}`, `-${service}.port.grpc=${grpc}`);
    sockets.push(`/tmp/seaweedfs-${service}-grpc-${grpc}.sock`);
  }
  return { program: weed!, args, leftovers: sockets };
}

export async function startObjectStore(launcher: S3Launcher = seaweedFs): Promise<S3Server> {
  const path = await mkdtemp(join(tmpdir(), 'qed-test-'));
  const port = await freePort();
  const endpoint = `http://127.0.0.1:${port}`;
  const { program, args, env, keys = KEYS, setUp, leftovers = [] } = await launcher(path, port);
  const { accessKey, secretKey } = keys;
  const child = spawn(program, args, { cwd: path, env: { HOME: path, ...env }, stdio: 'ignore' });
  const ended = once(child, 'close');

  const server: S3Server = {
    env: {
      AWS_ACCESS_KEY_ID: accessKey,
      AWS_SECRET_ACCESS_KEY: secretKey,
      AWS_ENDPOINT_URL: endpoint,
      AWS_REGION: REGION,
    },
    bucket: (prefix, bucket = 'bucket') => ({
      bucket,
      prefix,
      lockMs: {},
      region: REGION,
      endpoint,
      credentials: () => Promise.resolve({ accessKeyId: accessKey, secretAccessKey: secretKey }),
    }),
    async send(bucket, request) {
      const client = createS3Client(server.bucket('', bucket));
      const response = await client
        .send({ action: 'prepare a test', method: 'PUT', ...request })
        .finally(client.close);
      if (response.status >= 300) throw response.toError();
    },
    async close() {
      child.kill('SIGKILL');
      await ended;
      for (const file of [path, ...leftovers]) await rm(file, { recursive: true, force: true });
    },
  };
  try {
    await until(`${program} listens`, () => succeeds(fetch(endpoint, { method: 'HEAD' })));
    await setUp?.();
    await until(`${program} creates a bucket`, () => succeeds(server.send('bucket')));
    const upload = { key: '.ready', body: Uint8Array.of(1) };
    await until(`${program} stores objects`, () => succeeds(server.send('bucket', upload)));
    return server;
  } catch (error) {
    await server.close();
    throw error;
  }
}

function succeeds(request: Promise<unknown>): Promise<boolean> {
  return request.then(
    () => true,
    () => false,
  );
}
