// The jobs of the SaaS benchmark that run on one log at a time: checks against what was written,
// and what an operator does or suffers rarely.
import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { encodeHex, encodeUtf8 } from '../../../../src/core/crypto/encoding.ts';
import { createKeyFiles } from '../../../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../../../src/core/crypto/vkey.ts';
import { filesContaining, objectContains } from '../../../fixtures/files-containing.ts';
import { sendAll } from '../../load.ts';
import { elapsed, measure, report } from '../../machine.ts';
import { BULK_CONNECTIONS, BULK_EVENTS, bytesUnder, qedPost } from '../../servers.ts';
import { appendJsonOf } from '../events.ts';
import { outputOf } from '../growing-log.ts';
import { countGrownEvents } from './grow.ts';
import { reportMemory, startSettled, type Running } from './measure.ts';
import { reportPauses, singleAppendsTo, withAppendsBeside } from './pauses.ts';
import { clientAt, FREE_BYTES_MIN, freeBytesAt, untilQuiet, type SaasLog } from './saas-log.ts';
import {
  countsAtEnd,
  eventsOfTenant,
  EXPORTED_RANK,
  furtherEvents,
  LEAVER,
  sessionStartAt,
  SMALL,
  SMALL_EVENTS,
} from './shape.ts';

const PROOF_SAMPLES = 500;
const START_SECONDS_MAX = 120;

/** Returns the node that runs afterwards. */
type Job = (node: Running) => Promise<Running | void>;

/** In the order in which they run. The erasure is last, because it cannot be repeated. */
const JOBS: Readonly<Record<string, Job>> = { check, kill, rehearsal, erase };
export const SINGLE_JOBS = Object.keys(JOBS);

export async function operate(log: SaasLog, jobs: readonly string[]): Promise<void> {
  let node = await startSettled(log);
  for (const [name, job] of Object.entries(JOBS)) if (jobs.includes(name)) node = (await job(node)) ?? node;
  await reportMemory(node);
  await node.qed.stop('SIGTERM');
}

const print = ({ log }: Running, text: string): void => console.log(`${log.size} events, ${text}`);
const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`;

async function check(node: Running): Promise<void> {
  const { log, qed, client } = node;
  const { size, progress } = log;
  await checkCounts(node);
  await checkExport(node, SMALL.tenant, SMALL_EVENTS);
  await checkExport(node, `org_${EXPORTED_RANK}`, [...eventsOfTenant(EXPORTED_RANK, size)]);

  for (let sample = 0; sample < PROOF_SAMPLES; sample++) {
    const { tenant, text } = sessionStartAt(randomInt(size), size);
    const [present, absent] = [
      await client.membership(text, { tenant }),
      await client.membership(`${text} `, { tenant }),
    ];
    assert(present.verified && present.exists && absent.verified && !absent.exists, text);
  }
  print(node, `verified ${PROOF_SAMPLES} proofs each of membership and of absence`);

  const { version, historyDigest } = progress.early!;
  const { verified, end, signedSnapshots } = await client.incremental(version, (await qed.size()) - 1);
  assert(verified);
  assert.equal(encodeHex(signedSnapshots!.start.snapshot.historyDigest), historyDigest);
  print(node, `verified that the log only grew from ${version + 1} to ${end + 1} events`);
}

async function checkCounts(node: Running): Promise<void> {
  const { log, qed } = node;
  const expected = countsAtEnd(log.size, log.progress.isErasing ? LEAVER.rank : undefined);
  const ms = await elapsed(async () => assert.deepEqual(await countGrownEvents(log, qed), expected));
  const { live, expired, erased } = expected;
  print(node, `counted ${live} live, ${expired} expired and ${erased} erased events in ${seconds(ms)}`);
}

async function checkExport(
  node: Running,
  tenant: string,
  events: readonly { readonly text: string; readonly isExpired: boolean }[],
): Promise<void> {
  const { log, qed } = node;
  const file = join(log.root, 'export.ndjson');
  rmSync(file, { force: true });
  const ms = await elapsed(() =>
    outputOf(qed, ['search', '--tenant', tenant, '--save', file, '--no-discover']),
  );
  const verify = qed.run(['verify', file, '--trust', qed.vkey, '--show-events']);
  assert.equal(await verify.ended, 0, verify.output());
  const live = events.filter(({ isExpired }) => !isExpired).map(({ text }) => text);
  assert.deepEqual(
    verify
      .stdout()
      .match(/\{"action".*\}/g)
      ?.sort() ?? [],
    live.sort(),
  );
  rmSync(file);
  print(node, `exported the ${live.length} live of ${events.length} events of ${tenant} in ${seconds(ms)}`);
}

/** The kill comes at the worst time: when the tree's image is so old that a new one is begun. */
async function kill({ log, qed }: Running): Promise<Running> {
  const sizeBefore = await qed.size();
  const events = furtherEvents(sizeBefore, log.size);
  const isImaging = () => readdirSync(join(log.root, 'log/hyper')).includes('image.next');
  let isKilled = false;
  let sent = 0;
  function* requests(): Generator<Buffer> {
    for (; !isKilled; sent += BULK_EVENTS) {
      const bulk = Array.from({ length: BULK_EVENTS }, () => appendJsonOf(events.next().value));
      yield qedPost('/events/bulk', `{"events":[${bulk.join()}]}`);
    }
  }
  // Only the kill may interrupt the import.
  const importing = sendAll(qed, BULK_CONNECTIONS, requests()).catch((error: unknown) => {
    if (!isKilled) throw error;
  });
  while (!isImaging()) await Promise.race([importing, sleep(20)]);
  log.save(qed);
  isKilled = true;
  const acknowledged = sent - BULK_CONNECTIONS * BULK_EVENTS;
  await qed.stop('SIGKILL');
  await importing;

  const begin = performance.now();
  const restarted = await log.start({ hasArchive: true });
  await sendAll(restarted, 1, [(await singleAppendsTo(restarted, log)).next().value].values());
  const ms = performance.now() - begin;
  assert((await restarted.size()) > sizeBefore + acknowledged, 'acknowledged events are lost');
  report(
    `${log.size} events, from a start after a kill ${sent} events into an import until an append: ${seconds(ms)}`,
    `at most ${START_SECONDS_MAX} s`,
    ms <= 1_000 * START_SECONDS_MAX,
  );
  await untilQuiet(log, restarted, 'the node has settled', () => Promise.resolve(true));
  return { log, qed: restarted, client: await clientAt(restarted, log.now()) };
}

/** Rehearses the loss of the node's disk. With a cache size, the recovery leaves old events. */
async function rehearsal(node: Running): Promise<void> {
  const { log, qed } = node;
  const needed = qed.diskBytes();
  if (freeBytesAt(log.root) - needed < FREE_BYTES_MIN) {
    const room = `${(needed / 1e9).toFixed(1)} GB more of the disk, or leave the job out of --jobs`;
    print(node, `the rehearsal could not run: free ${room}`);
    process.exitCode = 1;
    return;
  }
  const folder = join(log.root, 'rehearsal');
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder);
  const key = join(folder, 'standby.pem');
  createKeyFiles(key, { name: 'example.org/standby', type: LOG_KEY });
  const archive = join(log.root, 'archive');
  const child = qed.run([
    ...['recover', '--dry-run', '--from', archive, '--archive', archive, '--path', join(folder, 'log')],
    ...['--trust', qed.vkey, '-y', key, '--memory', log.memory],
    ...(log.cacheSize === undefined ? [] : ['--cache-size', log.cacheSize]),
  ]);
  const { text, peak } = await measure(child, log.size);
  rmSync(folder, { recursive: true });
  print(node, `rehearsal of a recovery: ${text}, peak ${Math.round(peak / 2 ** 20)} MiB`);
}

/** Stops at the first object that has the bytes, where `filesContaining` would read them all. */
function isArchived(root: string, bytes: Uint8Array): boolean {
  const folder = join(root, 'archive/payloads');
  return readdirSync(folder)
    .map((name) => join(folder, name))
    .some((path) => objectContains(path, readFileSync(path), bytes));
}

/** Erases a tenant, and then searches every file of the node and the archive for an address. */
async function erase(node: Running): Promise<void> {
  const { log, qed } = node;
  const { root, progress } = log;
  const address = encodeUtf8(LEAVER.email);
  const isRepeated = progress.isErasing;
  if (!isRepeated) assert(isArchived(root, address), 'the search finds nothing even before the erasure');
  progress.isErasing = true;
  log.save(qed);

  const command = ['erase', '--tenant', LEAVER.tenant, '--query', '*', '--reason', 'case 1', '--yes'];
  const begin = performance.now();
  let output = '';
  await withAppendsBeside(log, qed, 'purge', async () => (output = await outputOf(qed, command)));
  if (!isRepeated) {
    const erased = [...eventsOfTenant(LEAVER.rank, log.size)].length;
    assert.match(output.replaceAll(',', ''), RegExp(`^Erased ${erased} payloads`, 'm'));
    print(
      node,
      `erased ${erased} events of a tenant, in the archive too, in ${seconds(performance.now() - begin)}`,
    );
  }
  await untilQuiet(log, qed, 'the purge has ended', () => Promise.resolve(true));
  reportPauses(log);
  await checkCounts(node);
  assert.deepEqual(filesContaining(root, address), []);
  print(node, `no file of ${(bytesUnder(root) / 1e9).toFixed(1)} GB has the tenant's content`);
}
