// Archives a growing log and restores it after total disk loss, killing both commands at random
// times. The archive must never expose a checkpoint whose files are missing.
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { qedProcesses, waitForResponse } from '../../testutils/e2e/harness/processes.ts';
import {
  noObjectStore,
  startObjectStore,
  type ObjectStore,
} from '../../testutils/e2e/harness/object-store.ts';
import { seededRandom, testSeed } from '../../testutils/fixtures/random.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';
import { found, until } from '../../testutils/fixtures/wait-until.ts';
import { openDirectory } from '../../src/archive/directory.ts';
import { type Files } from '../../src/storage/archive-files.ts';
import { openBucket } from '../../src/archive/s3.ts';
import { createKeyFiles } from '../../src/crypto/keys.ts';
import { LOG_KEY, parseVkey } from '../../src/crypto/vkey.ts';
import { auditArchive } from '../../testutils/fixtures/audit-archive.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { filesOfLog } from '../../testutils/fakes/memory-files.ts';
import { createArchiver } from '../../src/archive/archiver.ts';
import { nativeHash as hash } from '../../src/crypto/hash-node.ts';

/** Enough to keep the log growing until an archiver is killed. */
const BATCHES_PER_RUN = 8;

const seed = testSeed();
const random = seededRandom(seed);
const processes = qedProcesses();
afterEach(() => processes.killAll());

const info = z.looseObject({ vkey: z.string(), version: z.number().nullable() });
const json = { 'content-type': 'application/json' };

/** A log that can be started again on the same address. */
async function logAt(directory: string, env: Readonly<Record<string, string>> = {}) {
  const url = `http://127.0.0.1:${await freePort()}`;
  const data = join(directory, 'data');
  const firstKey = join(directory, 'log.pem');
  const ports = '--mgmt-addr 127.0.0.1:0 --metrics-addr 127.0.0.1:0 --gossip-addr off -l warn';
  createKeyFiles(join(directory, 'log.pem'), { name: 'example.org/log', type: LOG_KEY });
  return {
    url,
    data,
    vkeyPath: join(directory, 'log.pem.pub'),
    async start(more = '', key = firstKey) {
      const line = `start -p ${data} -y ${key} --http-addr ${url.slice(7)} ${ports} ${more}`;
      const started = processes.start(line, { env });
      await waitForResponse(`${url}/healthcheck`);
      return started;
    },
    add: (events: readonly string[]) =>
      fetch(`${url}/events/bulk`, { method: 'POST', headers: json, body: JSON.stringify({ events }) }),
    info: async () => info.parse(await (await fetch(`${url}/info`)).json()),
  };
}

/** Repeatedly kills a command after a random delay until one run completes. */
async function killUntilDone(line: string, env: Readonly<Record<string, string>>): Promise<void> {
  for (let timeoutMs = 1_000; ; timeoutMs *= 2) {
    const running = processes.start(line, { env });
    const killing = setTimeout(() => void running.kill('SIGKILL'), timeoutMs / 2 + random.below(timeoutMs));
    const code = await running.ended;
    clearTimeout(killing);
    if (code === 0) return;
    if (code !== undefined) throw new Error(running.output());
  }
}

async function survive(
  directory: string,
  target: string,
  files: Files,
  env: Readonly<Record<string, string>>,
  rounds: number,
): Promise<void> {
  const log = await logAt(directory, env);
  const node = await log.start();
  const trust = parseVkey((await log.info()).vkey);
  let isAdding = true;
  let added = 0;
  /** Granted per archiver run, so that the log is no larger on a slow machine. */
  let batchesLeft = 0;
  async function addBatch(): Promise<void> {
    const events = Array.from({ length: 1 + random.below(200) }, () => `event ${added++}`);
    expect((await log.add(events)).status).toBe(201);
  }
  await addBatch();
  const adding = (async () => {
    while (isAdding) {
      if (batchesLeft > 0) {
        batchesLeft -= 1;
        await addBatch();
      }
      await new Promise((resolve) => setTimeout(resolve, 60));
    }
  })();
  // Awaited below. After another failure, the node is killed under it.
  adding.catch(() => undefined);

  let size = 0;
  const wholeSize = async (): Promise<number> => {
    if (!(await files.get('checkpoint'))) return 0;
    return (await auditArchive({ files, log: trust })).size!;
  };
  const archive = `archive --from ${log.url} --to ${target} --vkey ${log.vkeyPath}`;
  const isPublished = async () => (await fetch(`${log.url}/checkpoint`)).ok;
  await until('the first batch is published', isPublished);
  for (let round = 0; round < rounds; round += 1) {
    const archiver = processes.start(`${archive} --follow --every 0.1`, { env });
    await archiver.waitForOutput(/(payloads archived)/);
    batchesLeft = BATCHES_PER_RUN;
    await new Promise((resolve) => setTimeout(resolve, 100 + random.below(500)));
    await archiver.kill('SIGKILL');
    const next = await wholeSize();
    expect(next).toBeGreaterThanOrEqual(size);
    size = next;
  }
  isAdding = false;
  await adding;
  // A busy log publishes its newest state a little later, and only that is archived.
  await found('all events are published', async () => {
    const [, published] = (await (await fetch(`${log.url}/checkpoint`)).text()).split('\n');
    return Number(published) === added ? published : undefined;
  });
  expect(await processes.start(archive, { env }).ended).toBe(0);
  expect(await wholeSize()).toBe(added);

  await node.kill('SIGKILL');
  await rm(log.data, { recursive: true });
  const key = join(directory, 'new.pem');
  createKeyFiles(key, { name: 'example.org/log/2', type: LOG_KEY });
  await killUntilDone(
    `recover -y ${key} --from ${target} --vkey ${log.vkeyPath} -p ${log.data} --accept-data-loss`,
    env,
  );
  await log.start(`--archive ${target}-2`, key);
  // The recovery event follows.
  expect((await log.info()).version).toBe(added);
  const body = JSON.stringify({ event: `event ${added - 1}` });
  const proof = await fetch(`${log.url}/proofs/membership`, { method: 'POST', headers: json, body });
  expect(await proof.json()).toMatchObject({ exists: true, version: added - 1 });
  expect((await log.add(['after all disks were lost'])).status).toBe(201);
}

describe(`archives, seed ${seed}`, () => {
  it('survive killed archivers and restores in a directory', () =>
    processes.withDirectory((path) => {
      const target = join(path, 'archive');
      return survive(path, target, openDirectory(target), {}, 2);
    }));

  if (noObjectStore === undefined) {
    it('survive killed archivers and restores in an object store', () =>
      processes.withDirectory(async (path) => {
        const store: ObjectStore = await startObjectStore(path);
        const location = store.bucket('audit');
        const files = openBucket(location, { isConditional: true });
        try {
          await survive(path, 's3://bucket/audit', files, store.env, 1);
        } finally {
          await processes.killAll();
          await files.close();
          await store.close();
        }
      }));
  } else
    it.skip(`survive killed archivers and restores in an object store: ${noObjectStore}`, () => undefined);

  it('are followed until a clean shutdown, although the first sync was incomplete', () =>
    processes.withDirectory(async (path) => {
      const log = signedLog([payloadRequest(['one'])]);
      const source = join(path, 'source');
      await createArchiver({
        source: filesOfLog(log),
        files: openDirectory(source),
        log: log.trust.log,
        hash,
      }).advance();
      await writeFile(join(source, 'next'), 'corrupt');
      const sync = `archive sync --from ${source} --to ${join(path, 'copy')} --vkey ${log.signer.vkey}`;
      const follower = processes.start(`${sync} --follow`);
      await found('the loop runs', () =>
        Promise.resolve(/^incomplete: /m.exec(follower.output()) ?? undefined),
      );
      await follower.kill('SIGTERM');
      expect(await follower.ended).toBe(0);
    }));
});
