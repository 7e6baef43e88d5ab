// A bucket in memory and its variables, for tests of a deployment folder.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { parseEnv } from 'node:util';
import { fakeS3 } from '../../testutils/fakes/fake-s3.ts';
import { withListener } from '../../testutils/fixtures/feed-bucket.ts';
import { runQed, type RunResult } from '../../testutils/fixtures/run-client.ts';
import { type Variables } from './deployment-folder.ts';

export const ARCHIVE = 's3://audit/log';

export interface TestBucket {
  /** The methods that the bucket denies. */
  readonly denied: Set<string>;
  /** The start of the paths, such as `/audit/log`, that nobody may write. */
  readOnlyPrefix?: string;
  /** The status with which it refuses a request. */
  refusal: number;
  /** The age that it reports for every object. */
  ageMs: number;
}

/** The user `writer` may do anything, and `reader` only read. */
function isAllowed({ method, headers, url }: IncomingMessage, { readOnlyPrefix }: TestBucket): boolean {
  const user = /Credential=(\w+)/.exec(headers.authorization ?? '')?.[1];
  if (method === 'GET' || method === 'HEAD') return user === 'writer' || user === 'reader';
  return user === 'writer' && (readOnlyPrefix === undefined || !url!.startsWith(readOnlyPrefix));
}

/** Restores the environment and the umask, which the commands change. */
export function withBucket(work: (bucket: TestBucket) => Promise<void>): Promise<void> {
  const { respond } = fakeS3();
  const bucket: TestBucket = { denied: new Set(), refusal: 403, ageMs: 0 };
  return withListener(
    (request, response) =>
      bucket.denied.has(request.method!) || !isAllowed(request, bucket)
        ? void response.writeHead(bucket.refusal).end('<Error><Code>AccessDenied</Code></Error>')
        : respond(
            request,
            response.setHeader('last-modified', new Date(Date.now() - bucket.ageMs).toUTCString()),
          ),
    async (endpoint) => {
      const saved = { ...process.env };
      const umask = process.umask(0o077);
      for (const name of Object.keys(saved))
        if (name.startsWith('AWS_')) Reflect.deleteProperty(process.env, name);
      Object.assign(process.env, {
        AWS_ENDPOINT_URL: endpoint,
        AWS_REGION: 'eu-west-1',
        AWS_ACCESS_KEY_ID: 'writer',
        AWS_SECRET_ACCESS_KEY: 'writer-$ecret #1',
        READER_ACCESS_KEY_ID: 'reader',
        READER_SECRET_ACCESS_KEY: 'reader-secret',
      });
      try {
        await work(bucket);
      } finally {
        for (const name of Object.keys(process.env))
          if (!(name in saved)) Reflect.deleteProperty(process.env, name);
        Object.assign(process.env, saved);
        process.umask(umask);
      }
    },
  );
}

export function generate(folder: string, flags: Variables = {}): Promise<RunResult> {
  const all = { out: folder, domain: 'audit.example.org', archive: ARCHIVE, lifetime: '365d', ...flags };
  return runQed(['generate', 'deployment', ...Object.entries(all).map(([name, one]) => `--${name}=${one}`)]);
}

/** The text of each file, by its path within the folder. */
export function filesIn(folder: string): Record<string, string> {
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' }).sort();
  const files = names.filter((name) => statSync(join(folder, name)).isFile());
  return Object.fromEntries(files.map((name) => [name, readFileSync(join(folder, name), 'utf8')]));
}

export const settingsOf = (folder: string, part: string): Variables =>
  parseEnv(readFileSync(join(folder, `${part}.env`), 'utf8'));

export const modeOf = (...path: string[]): string => (statSync(join(...path)).mode & 0o777).toString(8);
