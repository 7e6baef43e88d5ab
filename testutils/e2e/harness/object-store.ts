// An S3-compatible server for tests: SeaweedFS, if it is installed. Start one per test file.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createS3Client, type S3Request } from '../../../src/archive/store/s3-client.ts';
import { type Bucket } from '../../../src/archive/store/s3-credentials.ts';
import { freePort } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';
import { findProgram } from './find-program.ts';

const program = findProgram('weed');
const [accessKey, secretKey, region] = ['test', 'testsecret', 'us-east-1'];
const IDENTITY = { name: 'test', credentials: [{ accessKey, secretKey }], actions: ['Admin'] };

/** The skip reason, or undefined if SeaweedFS is installed. */
export const noObjectStore =
  program === undefined ? 'there is no weed: install seaweedfs from conda-forge' : undefined;

export interface S3Server {
  /** Standard AWS environment variables. A bucket named `bucket` exists. */
  readonly env: Readonly<Record<string, string>>;
  readonly bucket: (prefix: string, name?: string) => Bucket;
  /** Sends a request that must succeed. The default, a PUT without a key, creates the bucket. */
  readonly send: (bucket: string, request?: Partial<S3Request>) => Promise<void>;
  readonly close: () => Promise<void>;
}

export async function startObjectStore(): Promise<S3Server> {
  const path = await mkdtemp(join(tmpdir(), 'qed-test-'));
  await writeFile(join(path, 's3.json'), JSON.stringify({ identities: [IDENTITY] }));
  const port = await freePort();
  const endpoint = `http://127.0.0.1:${port}`;
  const args = `server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.peers=none -master.telemetry=false
    -master.volumeSizeLimitMB=1024 -volume.max=100 -volume.minFreeSpace=0 -filer.localSocket=filer.sock
    -s3 -s3.config=s3.json -s3.localSocket=s3.sock -s3.port.iceberg=0`.split(/\s+/);
  /** SeaweedFS creates these outside its directory. */
  const sockets: string[] = [];
  for (const service of ['master', 'volume', 'filer', 's3']) {
    const [http, grpc] = [service === 's3' ? port : await freePort(), await freePort()];
    args.push(`-${service}.port=${http}`, `-${service}.port.grpc=${grpc}`);
    sockets.push(`/tmp/seaweedfs-${service}-grpc-${grpc}.sock`);
  }
  const child = spawn(program!, args, { cwd: path, env: { HOME: path }, stdio: 'ignore' });
  const ended = once(child, 'close');

  const server: S3Server = {
    env: {
      AWS_ACCESS_KEY_ID: accessKey,
      AWS_SECRET_ACCESS_KEY: secretKey,
      AWS_ENDPOINT_URL: endpoint,
      AWS_REGION: region,
    },
    bucket: (prefix, bucket = 'bucket') => ({
      bucket,
      prefix,
      lockMs: {},
      region,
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
      for (const file of [path, ...sockets]) await rm(file, { recursive: true, force: true });
    },
  };
  try {
    await until('SeaweedFS listens', () => succeeds(fetch(endpoint, { method: 'HEAD' })));
    await server.send('bucket');
    const upload = { key: '.ready', body: Uint8Array.of(1) };
    await until('SeaweedFS has a volume', () => succeeds(server.send('bucket', upload)));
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
