// The parts of the search benchmark in which searches compete with appends, or with each other.
import { setTimeout as sleep } from 'node:timers/promises';
import { median } from '../../cmd/cluster/print-status.ts';
import { type Processes } from '../e2e/harness/processes.ts';
import { beside, repeatFor, sendFor, withConnections } from './load.ts';
import { elapsed, geometricMean, report, spread } from './machine.ts';
import { clientOf } from './sdk.ts';
import { bulkRequest, trailLines, trailQuestions, trailTenants } from './search-events.ts';
import {
  ask,
  backlogOf,
  fill,
  SEGMENT_EVENTS,
  timeEach,
  trailLog,
  untilBuilt,
  withCopy,
} from './search-nodes.ts';
import { settings } from './search-settings.ts';
import { BULK_CONNECTIONS, BULK_EVENTS } from './servers.ts';

const STEADY_EVENTS = 100;
const HEAVY_QUERIES = 4;

export async function measureFairness(processes: Processes, directory: string): Promise<void> {
  await withCopy(processes, directory, await trailLog(processes, directory), async (qed) => {
    const client = await clientOf(qed);
    const { large, medium } = trailTenants();
    const heavy = await client.createViewerToken({ tenant: large });
    const light = await client.createViewerToken({ tenant: medium });
    async function timePages(): Promise<number[]> {
      const runs: number[] = [];
      const page = () => ask(qed, { q: 'readOnly=false', limit: '50' }, light.token);
      // A reader pauses between pages.
      await repeatFor(settings.seconds / 3, [async () => sleep(50, runs.push(await elapsed(page)))]);
      return runs;
    }
    const heavyRuns: number[] = [];
    // No word filter applies to a pattern, and every match has a value of its own.
    const question = { q: '*a*1*z* OR *0*f*', by: 'eventID', buckets: '60' };
    const query = async () => heavyRuns.push(await elapsed(() => ask(qed, question, heavy.token)));
    await ask(qed, question, heavy.token);
    await timePages();
    const idle = await timePages();
    const busy = await beside(
      Array.from({ length: HEAVY_QUERIES }, () => query),
      timePages,
    );
    const ratio = median(busy) / median(idle);
    console.log(`  heavy queries: ${spread(heavyRuns, 0)} ms`);
    report(
      `  page: ${spread(idle, 0)} ms idle, ${spread(busy, 0)} ms beside them; ${ratio.toFixed(2)} ×`,
      'at most 3',
      ratio <= 3,
    );
  });
}

export async function measureSteady(processes: Processes, directory: string): Promise<void> {
  await withCopy(processes, directory, await trailLog(processes, directory), async (qed) => {
    const lines = trailLines();
    const questions = Object.values(trailQuestions());
    const bulkRate =
      BULK_EVENTS * (await sendFor(qed, BULK_CONNECTIONS, settings.seconds / 3, () => bulkRequest(lines)));
    const rate = bulkRate / 10;
    // A segment must be sealed early in the measurement, or there would be nothing to build.
    const early = Math.ceil((rate * settings.seconds) / 10);
    if (settings.events >= SEGMENT_EVENTS)
      await fill(qed, lines, SEGMENT_EVENTS - (((await qed.size()) + early) % SEGMENT_EVENTS));
    await untilBuilt(qed);
    // The first pass is a warm-up.
    await timeEach(qed, questions);
    const idle = await timeEach(qed, questions);

    const runs = questions.map((): number[] => []);
    const backlogs: number[] = [];
    const start = performance.now();
    const seconds = () => (performance.now() - start) / 1_000;
    /** Covers the life of a segment: the build of its predecessor, and its own growth. */
    async function search(): Promise<void> {
      while (seconds() < (settings.events >= SEGMENT_EVENTS ? SEGMENT_EVENTS / rate : settings.seconds)) {
        for (const [i, question] of questions.entries())
          runs[i]!.push(await elapsed(() => ask(qed, question)));
        backlogs.push(await backlogOf(qed));
      }
    }
    let appended = 0;
    await withConnections(qed, 1, ([connection]) => {
      async function append(): Promise<void> {
        await connection!.send(bulkRequest(lines, STEADY_EVENTS));
        appended += STEADY_EVENTS;
        await sleep(Math.max(0, 1_000 * (appended / rate - seconds())));
      }
      return beside([append], search);
    });
    const calm = geometricMean(idle.map(({ ms }) => ms));
    const busy = geometricMean(runs.map(median));
    console.log(
      `  appends: ${Math.round(appended / seconds())}/s for ${seconds().toFixed(0)} s; in bulk ${Math.round(bulkRate)}/s`,
    );
    report(
      `  searches, geometric mean: ${calm.toFixed(0)} ms idle, ${busy.toFixed(0)} ms beside appends; ${(busy / calm).toFixed(2)} ×`,
      'at most 2',
      busy <= 2 * calm,
    );
    const building = runs.map((times) => times.filter((_, round) => backlogs[round]! > 0));
    if (building[0]!.length > 0)
      console.log(`  while a sealed segment is built: ${geometricMean(building.map(median)).toFixed(0)} ms`);
    report(
      `  backlog: at most ${Math.max(...backlogs)} files, ${backlogs.at(-1)!} at the end`,
      'gone before the next segment',
      backlogs.at(-1) === 0,
    );
  });
}
