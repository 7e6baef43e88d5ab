// Grows a log of the growth benchmark's SaaS: sets the plans, appends three years of events, lets
// the node expire them, and gives it an archive. Each stage resumes after an interruption.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import { encodeHex } from '../../../../src/core/crypto/encoding.ts';
import { parseVkey } from '../../../../src/core/crypto/vkey.ts';
import { readManifest } from '../../../../src/server/archive/read/layout.ts';
import { openDirectory } from '../../../../src/server/archive/store/directory.ts';
import { until } from '../../../fixtures/wait-until.ts';
import { drain, httpPost, sendAll, withConnections } from '../../load.ts';
import { cpuSecondsOf } from '../../machine.ts';
import { API_KEY, qedPost, type Qed } from '../../servers.ts';
import { appendJsonOf } from '../events.ts';
import { WAIT_MS } from '../growing-log.ts';
import { printProgress, withAppendsBeside } from './pauses.ts';
import { clientAt, freeBytesAt, TIME_HEADER, untilQuiet, type SaasLog } from './saas-log.ts';
import { bulksOf, countsAtEnd, eventsOf, logTimeOf, plans, STEPS, type Bulk, type Counts } from './shape.ts';

const CONNECTIONS = { plans: 16, bulks: 3 };
const EARLY_EVENTS = 1e6;
const ATTEMPTS_MAX = 10;
/** Long enough for the node to apply or drop the requests of a failed attempt. */
const RETRY_MS = 15_000;
/** A log of at least two segments gets a state snapshot. */
const SNAPSHOT_EVENTS_MIN = 2 * 65_536;

/** The stages, in order. The last two measure pauses, so the machine should be idle for them. */
export const STAGES = ['import', 'expire', 'archive'] as const;

export async function grow(log: SaasLog, stages: readonly string[]): Promise<void> {
  const { progress } = log;
  if (stages.includes('import') && progress.bytesBeforeExpiry === undefined) await importEvents(log);
  if (stages.includes('expire') && !progress.isExpired) await expire(log);
  if (stages.includes('archive') && !progress.isArchived) await archive(log);
}

async function importEvents(log: SaasLog): Promise<void> {
  const { progress } = log;
  const qed = await log.start({ time: logTimeOf(progress.steps), hasArchive: false });
  if (!progress.hasPlans) await setPlans(log, qed);
  await appendSteps(log, qed);
  await untilQuiet(log, qed, 'the columns are built', () => Promise.resolve(true));
  progress.grownSize = await qed.size();
  progress.bytesBeforeExpiry = qed.diskBytes();
  finishStage(log, qed, 'import', 'the columns are built');
  await qed.stop('SIGTERM');
}

/** Repeats `work` after a failure, such as a timeout while the processes were suspended. */
async function withRetries(work: (isRetry: boolean) => Promise<unknown>): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await work(attempt > 1);
      return;
    } catch (error) {
      if (attempt === ATTEMPTS_MAX) throw error;
      console.log(`retrying after ${String(error)}`);
      await sleep(RETRY_MS);
    }
  }
}

function finishStage(log: SaasLog, qed: Qed, stage: string, result: string): void {
  log.save(qed, stage);
  const peak = Math.round(log.progress.peakBytes[log.memory]! / 2 ** 20);
  const free = (freeBytesAt(log.root) / 1e9).toFixed(1);
  printProgress(log, `${result}; CPU ${cpuSecondsOf(qed.pid())} s, peak ${peak} MiB, ${free} GB free`);
}

/** Setting a plan twice does no harm. */
async function setPlans(log: SaasLog, qed: Qed): Promise<void> {
  const requests = Array.from(plans(), (plan) => qedPost('/retention', JSON.stringify(plan)));
  const open = new Set(requests);
  await withRetries(() =>
    withConnections(qed, CONNECTIONS.plans, (connections) =>
      drain(
        [...open].values(),
        connections.map(
          ({ send }) =>
            (request: Buffer) =>
              send(request).then(() => open.delete(request)),
        ),
      ),
    ),
  );
  log.progress.hasPlans = true;
  finishStage(log, qed, 'plans', `${requests.length} plans are set`);
}

const postAt = (time: number, path: string, body: string): Buffer =>
  httpPost(path, body, `Api-Key: ${API_KEY}\r\n${TIME_HEADER}: ${time}\r\n`);

async function appendSteps(log: SaasLog, qed: Qed): Promise<void> {
  const { size, progress } = log;
  function* requestsOf(bulks: readonly Bulk[]): Generator<Buffer> {
    for (const bulk of bulks) {
      const events = eventsOf(bulk, size).map(appendJsonOf);
      yield postAt(logTimeOf(bulk.step), '/events/bulk', `{"events":[${events.join()}]}`);
    }
  }
  const resumedAt = progress.steps;
  while (progress.steps < STEPS) {
    const step = progress.steps;
    const begin = performance.now();
    await withRetries(async (isRetry) => {
      const bulks = isRetry || step === resumedAt ? await missingBulks(qed, step, size) : bulksOf(step, size);
      await sendAll(qed, CONNECTIONS.bulks, requestsOf(bulks));
    });
    await saveEarlyRoot(log, qed);
    progress.steps++;
    const rate = Math.round((1_000 * size) / STEPS / (performance.now() - begin));
    finishStage(log, qed, 'import', `step ${progress.steps} of ${STEPS}, ${rate}/s`);
  }
}

/** Keeps the root of the first million events, or of a small log's first tenth, for a proof. */
async function saveEarlyRoot({ size, progress }: SaasLog, qed: Qed): Promise<void> {
  const version = Math.min(EARLY_EVENTS, Math.floor(size / 10)) - 1;
  if (progress.early || (await qed.size()) <= version) return;
  const { snapshot } = await (await clientAt(qed, logTimeOf(progress.steps))).snapshot(version);
  progress.early = { version: snapshot.version, historyDigest: encodeHex(snapshot.historyDigest) };
}

/** A bulk append is atomic, so one event tells whether the log has the whole request. */
async function missingBulks(qed: Qed, step: number, size: number): Promise<Bulk[]> {
  await sendAll(qed, 1, [postAt(logTimeOf(step), '/search', '{"tenant":"","limit":1,"to":0}')].values());
  const client = await clientAt(qed, logTimeOf(step));
  const missing: Bulk[] = [];
  for (const bulk of bulksOf(step, size)) {
    const { tenant, text } = eventsOf(bulk, size).at(-1)!;
    if (!(await client.membership(text, { tenant })).exists) missing.push(bulk);
  }
  return missing;
}

/** The node has paused its expiry since the first jump of its clock, and resumes it now. */
async function expire(log: SaasLog): Promise<void> {
  const { size, progress } = log;
  assert(progress.bytesBeforeExpiry !== undefined, 'the events are not yet appended');
  const expected = countsAtEnd(size);
  const qed = await log.start({ hasArchive: false });
  await withAppendsBeside(log, qed, 'expiry', async () => {
    const confirmation = qedPost('/retention/confirm-clock', JSON.stringify({ time: log.now() }));
    await sendAll(qed, 1, [confirmation].values());
    await untilQuiet(log, qed, 'the events have expired', async () => {
      assert.deepEqual(await countGrownEvents(log, qed), expected);
      return true;
    });
  });
  progress.isExpired = true;
  finishStage(log, qed, 'expiry', `${expected.expired} events have expired`);
  await qed.stop('SIGTERM');
}

const statistics = z.object({
  count: z.number(),
  unsearched: z.object({ expired: z.number(), erased: z.number() }),
});

/** Counts the events that the steps have appended. */
export async function countGrownEvents(log: SaasLog, qed: Qed): Promise<Counts> {
  const response = await fetch(`${qed.url}/search/stats?timeoutMs=60000&to=${log.progress.grownSize! - 1}`, {
    headers: { 'api-key': API_KEY },
  });
  const text = await response.text();
  assert(response.ok, text);
  const { count, unsearched } = statistics.parse(JSON.parse(text));
  return { live: count, ...unsearched };
}

/** With a cache size, the node evicts while it uploads, so the disk never has all events twice. */
async function archive(log: SaasLog): Promise<void> {
  const { size, progress } = log;
  assert(progress.isExpired, 'the events have not yet expired');
  const qed = await log.start({ hasArchive: true });
  const store = openDirectory(join(log.root, 'archive'));
  async function isArchived(): Promise<boolean> {
    await sleep(1_000);
    if ((await qed.metric('qed_archived_events')) < progress.grownSize!) return false;
    const { snapshots } = await readManifest(store, parseVkey(qed.vkey));
    return size < SNAPSHOT_EVENTS_MIN || snapshots.some((one) => one.size >= progress.grownSize!);
  }
  const stage = 'archiving and a state snapshot';
  await withAppendsBeside(log, qed, stage, () => until('the log is archived', isArchived, WAIT_MS));
  await untilQuiet(log, qed, 'the eviction has ended', () => Promise.resolve(true));
  progress.isArchived = true;
  finishStage(log, qed, stage, `the log is archived, and ${await qed.metric('qed_evicted_events')} evicted`);
  await qed.stop('SIGTERM');
}
