// The S3 backend against other servers than SeaweedFS. `.ci/run release` installs them.
import { execFile } from 'node:child_process';
import { realpath, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { findProgram, itWith } from '../../../../testutils/e2e/harness/find-program.ts';
import {
  KEYS,
  REGION,
  startObjectStore,
  type S3Launch,
  type S3Launcher,
} from '../../../../testutils/e2e/harness/object-store.ts';
import { describeUnless } from '../../../../testutils/fixtures/prerequisites.ts';
import { freePort } from '../../../../testutils/fixtures/temp.ts';
import { collect } from './object-store.suite.ts';
import { describeS3Server } from './s3.suite.ts';
import { openBucket } from './s3.ts';

const motoServer = findProgram('moto_server');
const currentMinio = findProgram('minio', 'go');

/** Serves one request at a time, because moto checks a condition and writes without a lock. */
async function moto(_path: string, port: number): Promise<S3Launch> {
  const script = `from moto.server import create_backend_app; create_backend_app('s3').run(port=${port}, threaded=False)`;
  return { program: join(dirname(await realpath(motoServer!)), 'python3'), args: ['-c', script] };
}

function minio(program: string): S3Launcher {
  return (_path, port) => ({
    program,
    args: ['server', 'data', '--address', `127.0.0.1:${port}`],
    env: {
      MINIO_ROOT_USER: KEYS.accessKey,
      MINIO_ROOT_PASSWORD: KEYS.secretKey,
      MINIO_BROWSER: 'off',
      MINIO_UPDATE: 'off',
    },
  });
}

async function garage(path: string, port: number): Promise<S3Launch> {
  const program = findProgram('garage')!;
  const env = { GARAGE_CONFIG_FILE: join(path, 'garage.toml') };
  // Garage accepts only keys of this form.
  const keys = { accessKey: `GK${'1'.repeat(24)}`, secretKey: '2'.repeat(64) };
  const rpcAddress = `127.0.0.1:${await freePort()}`;
  await writeFile(
    env.GARAGE_CONFIG_FILE,
    `metadata_dir = "${path}/metadata"
    data_dir = "${path}/data"
    replication_factor = 1
    rpc_bind_addr = "${rpcAddress}"
    rpc_public_addr = "${rpcAddress}"
    rpc_secret = "${'3'.repeat(64)}"
    [s3_api]
    s3_region = "${REGION}"
    api_bind_addr = "127.0.0.1:${port}"`,
  );
  const run = (command: string) => promisify(execFile)(program, command.split(' '), { env });
  async function setUp(): Promise<void> {
    const [node] = (await run('node id --quiet')).stdout.split('@');
    await run(`layout assign --zone test --capacity 1G ${node}`);
    await run('layout apply --version 1');
    await run(`key import --yes ${keys.accessKey} ${keys.secretKey}`);
    await run(`key allow --create-bucket ${keys.accessKey}`);
  }
  return { program, args: ['server'], env, keys, setUp };
}

async function expectRefusal(launcher: S3Launcher, fault: string): Promise<void> {
  const server = await startObjectStore(launcher);
  const store = openBucket(server.bucket('log'));
  try {
    await expect(store.checkWritable()).rejects.toThrow(`does not support conditional writes: it ${fault}`);
    expect(await collect(store.list(''))).toEqual([]);
  } finally {
    await store.close();
    await server.close();
  }
}

describeUnless(!motoServer && 'there is no moto_server: install moto in a virtual environment')(
  'moto',
  () => {
    describeS3Server(() => startObjectStore(moto));
  },
);

describeUnless(!currentMinio && 'there is no minio: go install github.com/minio/minio@latest')(
  'MinIO',
  () => {
    describeS3Server(() => startObjectStore(minio(currentMinio!)));
  },
);

itWith('minio-2025-01', '.ci/run release installs it')('refuses MinIO of January 2025', () =>
  expectRefusal(minio(findProgram('minio-2025-01')!), 'ignores If-Match on a missing object'),
);

itWith('garage', 'install garage from conda-forge')('refuses Garage', () =>
  expectRefusal(garage, 'ignores If-None-Match on an existing object'),
);
