// Grows a log of the growth benchmark's SaaS: sets the plans, appends three years of events, lets
// the node expire them, and gives it an archive. Each stage resumes after an interruption.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import { drain, httpPost, sendAll, withConnections } from '../../load.ts';
import { cpuSecondsOf } from '../../machine.ts';
import { API_KEY, qedPost, type Qed } from '../../servers.ts';
import { appendJsonOf } from '../events.ts';
import { clientAt, TIME_HEADER, untilQuiet, type SaasLog } from './saas-log.ts';
import { bulksOf, countsAtEnd, eventsOf, logTimeOf, NOW, plans, STEPS, type Bulk } from './shape.ts';

const CONNECTIONS = { plans: 16, bulks: 3 };
const ATTEMPTS_MAX = 10;
/** Long enough for the node to apply or drop the requests of a failed attempt. */
const RETRY_MS = 15_000;
/** A log of at least two segments gets a state snapshot. */
const SNAPSHOT_EVENTS_MIN = 2 * 65_536;

export async function grow(log: SaasLog): Promise<void> {
  const { progress } = log;
  if (!progress.isExpired) {
    const qed = await log.start(logTimeOf(progress.steps), { hasArchive: false });
    if (!progress.hasPlans) await setPlans(log, qed);
    await appendSteps(log, qed);
    await expire(log, qed);
    await qed.stop('SIGTERM');
  }
  if (!progress.isArchived) await archive(log);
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

function finishStage(log: SaasLog, qed: Qed, stage: string): void {
  log.save(qed);
  const time = new Date().toISOString().slice(11, 19);
  const peak = Math.round(log.progress.peakBytes / 2 ** 20);
  console.log(`${time} ${log.size} events: ${stage}; CPU ${cpuSecondsOf(qed.pid())} s, peak ${peak} MiB`);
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
  finishStage(log, qed, `${requests.length} plans are set`);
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
    progress.steps++;
    const rate = Math.round((1_000 * size) / STEPS / (performance.now() - begin));
    finishStage(log, qed, `step ${progress.steps} of ${STEPS}, ${rate}/s`);
  }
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
async function expire(log: SaasLog, qed: Qed): Promise<void> {
  const { size, progress } = log;
  if (progress.bytesBeforeExpiry === undefined) {
    await untilQuiet(log, qed, 'the columns are built', () => Promise.resolve(true));
    progress.bytesBeforeExpiry = qed.diskBytes();
    finishStage(log, qed, 'the columns are built');
  }
  const confirmation = postAt(NOW, '/retention/confirm-clock', JSON.stringify({ time: NOW }));
  await withRetries(() => sendAll(qed, 1, [confirmation].values()));
  const expected = countsAtEnd(size);
  await untilQuiet(log, qed, 'the events have expired', async () => {
    assert.deepEqual(await countEvents(qed), expected);
    return true;
  });
  progress.isExpired = true;
  finishStage(log, qed, `${expected.expired} events have expired`);
}

const statistics = z.object({ count: z.number(), unsearched: z.object({ expired: z.number() }) });

async function countEvents(qed: Qed): Promise<ReturnType<typeof countsAtEnd>> {
  const response = await fetch(`${qed.url}/search/stats?timeoutMs=60000`, {
    headers: { 'api-key': API_KEY },
  });
  const { count, unsearched } = statistics.parse(await response.json());
  return { live: count, expired: unsearched.expired };
}

async function archive(log: SaasLog): Promise<void> {
  const qed = await log.start(NOW, { hasArchive: true });
  const hasSnapshot = () => log.size < SNAPSHOT_EVENTS_MIN || existsSync(join(log.root, 'archive/state'));
  const isArchived = async () => (await qed.metric('qed_archived_events')) >= (await qed.size());
  await untilQuiet(log, qed, 'the log is archived', async () => hasSnapshot() && (await isArchived()));
  log.progress.isArchived = true;
  finishStage(log, qed, 'the log is archived');
  await qed.stop('SIGTERM');
}
