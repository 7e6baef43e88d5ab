import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { openBucket } from '../../src/server/archive/store/s3.ts';
import { createClient } from '../../src/client/index-node.ts';
import { KEYS, noObjectStore, startObjectStore } from '../../testutils/e2e/harness/object-store.ts';
import { programArgs } from '../../testutils/e2e/harness/programs.ts';
import { fakeS3 } from '../../testutils/fakes/fake-s3.ts';
import { eventsByObject, withAwsEnv, withListener } from '../../testutils/fixtures/feed-bucket.ts';
import { API_KEY, withMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { describeUnless } from '../../testutils/fixtures/prerequisites.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';

const FORMS = ['single', 'list'];
const OK = { exitCode: 0 };
const qed = (line: string) => runQed(line.split(' '));

/** Each form writes under the prefix of its name. */
function feedOf(form: string, { url, vkey, directory }: MemoryServer, endpoint: string) {
  const { accessKey: accessKeyId, secretKey: secretAccessKey } = KEYS;
  const entry = {
    name: 'a',
    tenant: 'acme',
    url: `s3://bucket/${form}`,
    start: 'beginning',
    endpoint,
    accessKeyId,
    secretAccessKey,
  };
  writeFileSync(`${directory}/list`, JSON.stringify({ feeds: [entry] }));
  const flags =
    form === 'list'
      ? `--list ${directory}/list --state-dir ${directory}/state --allow-network 127.0.0.1`
      : `--post ${entry.url} --cursor ${directory}/cursor --tenant acme`;
  const client = createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey });
  return {
    line: `feed --once ${flags} -e ${url} -k ${API_KEY} --trust ${vkey}`,
    env:
      form === 'list'
        ? {}
        : {
            AWS_ACCESS_KEY_ID: accessKeyId,
            AWS_SECRET_ACCESS_KEY: secretAccessKey,
            AWS_ENDPOINT_URL: endpoint,
          },
    add: (...events: string[]) => client.addBulk(events, { tenant: 'acme' }),
  };
}

it.each(FORMS)(
  'replaces and skips nothing after a crash between upload and save (%s)',
  (form) =>
    withMemoryServer((log) => {
      const { respond, objects } = fakeS3();
      let child: ChildProcess | undefined;
      return withListener(
        (request, response) => {
          request.once('end', () => child?.kill('SIGKILL'));
          respond(request, response);
        },
        (endpoint) => {
          const { line, env, add } = feedOf(form, log, endpoint);
          return withAwsEnv(env, async () => {
            await add('one', 'two');
            child = spawn(process.execPath, [...programArgs('qed'), ...line.split(' ')], {
              env: { ...process.env, XDG_CONFIG_HOME: log.directory },
              stdio: 'ignore',
            });
            expect(await once(child, 'exit')).toEqual([null, 'SIGKILL']);
            // The same versions now have other content.
            expect(
              await qed(`erase --tenant acme --query one --reason request --yes -e ${log.url} -k ${API_KEY}`),
            ).toMatchObject(OK);
            expect(await qed(line)).toMatchObject(OK);
            await add('three');
            expect(await qed(line)).toMatchObject(OK);
            expect(eventsByObject(objects).sort()).toEqual(['_ two*', 'one two*', 'three*']);
          });
        },
      );
    }),
  60_000,
);

describeUnless(noObjectStore)('SeaweedFS', () => {
  it('stores objects that gzip reads, and whose checkpoints match the log', async () => {
    const server = await startObjectStore();
    const store = openBucket(server.bucket(''));
    try {
      for (const form of FORMS)
        await withMemoryServer(async (log) => {
          const { line, env, add } = feedOf(form, log, server.env['AWS_ENDPOINT_URL']!);
          const events = Array.from({ length: 700 }, (_, index) => `event-${index}`);
          await withAwsEnv(env, async () => {
            for (const part of [events.slice(0, 8), events.slice(8)]) {
              await add(...part);
              expect(await qed(line)).toMatchObject(OK);
            }
          });
          const parts = [];
          for await (const name of store.list(`${form}/`)) parts.push((await store.get(name))!.bytes);
          const lines = execFileSync('gzip', ['-dc'], { input: Buffer.concat(parts), encoding: 'utf8' });
          expect(lines.match(/event-\d+/g)).toEqual(events);
          expect(lines.match(/"checkpoint"/g)).toHaveLength(parts.length);
          writeFileSync(`${log.directory}/feed.ndjson`, lines);
          expect(
            await qed(`verify ${log.directory}/feed.ndjson --trust ${log.vkey} --compare ${log.url}`),
          ).toMatchObject(OK);
        });
    } finally {
      await store.close();
      await server.close();
    }
  }, 120_000);
});
