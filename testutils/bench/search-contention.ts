// The parts of the search benchmark in which searches compete with appends, or with each other.
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { median } from '../../cmd/cluster/print-status.ts';
import { type Processes } from '../e2e/harness/processes.ts';
import { repeatFor, sendFor, withConnections } from './load.ts';
import { elapsed, report, spread } from './machine.ts';
import { clientOf } from './sdk.ts';
import { bulkRequest, singleRequest, trailLines, trailQuestions, trailTenants } from './search-events.ts';
import {
  ask,
  backlogOf,
  fill,
  SEGMENT_EVENTS,
  startNode,
  stopNode,
  timeEach,
  trailLog,
  untilBuilt,
  withCopy,
} from './search-nodes.ts';
import { settings } from './search-settings.ts';
import { BULK_CONNECTIONS, BULK_EVENTS, type Qed } from './servers.ts';

const TURNS = 6;
const STEADY_EVENTS = 100;
const HEAVY_QUERIES = 4;
const APPENDS = [
  { name: 'bulk', connections: BULK_CONNECTIONS, events: BULK_EVENTS, request: bulkRequest },
  { name: 'single', connections: 32, events: 1, request: singleRequest },
];

const geometricMean = (numbers: readonly number[]) =>
  Math.exp(numbers.reduce((sum, one) => sum + Math.log(one), 0) / numbers.length);

/** Repeats each operation of `load` for as long as `work` runs. */
async function beside<Result>(load: readonly (() => Promise<unknown>)[], work: () => Promise<Result>) {
  const done = new AbortController();
  const loops = load.map(async (operation) => {
    while (!done.signal.aborted) await operation();
  });
  return (await Promise.all([work().finally(() => done.abort()), ...loops]))[0];
}

export async function measureFairness(processes: Processes, directory: string): Promise<void> {
  await withCopy(processes, directory, await trailLog(processes, directory), async (qed) => {
    const [client, { large, medium }] = [await clientOf(qed), trailTenants()];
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
    const [lines, questions] = [trailLines(), Object.values(trailQuestions())];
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
    const [calm, busy] = [geometricMean(idle.map(({ ms }) => ms)), geometricMean(runs.map(median))];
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

/** A node is suspended between its turns, so that its background work slows only itself. */
async function inTurn<Result>(qed: Qed, work: () => Promise<Result>): Promise<Result> {
  process.kill(qed.pid(), 'SIGCONT');
  const result = await work();
  process.kill(qed.pid(), 'SIGSTOP');
  return result;
}

export async function compareAppends(processes: Processes, directory: string): Promise<void> {
  async function startSide(name: string, build?: string) {
    const qed = await startNode(processes, join(directory, name), build === undefined ? {} : { build });
    const lines = trailLines();
    await inTurn(qed, () => fill(qed, lines, Math.min(settings.events, SEGMENT_EVENTS)));
    return { qed, lines };
  }
  const [own, baseline] = [await startSide('appends'), await startSide('baseline', settings.baseline)];
  const questions = Object.values(trailQuestions());
  for (const { name, connections, events, request } of APPENDS) {
    const searches: number[] = [];
    const search = async () =>
      searches.push(await elapsed(() => ask(own.qed, questions[searches.length % questions.length]!)));
    const sides = [
      { ...own, load: [search], rate: 0 },
      { ...baseline, load: [], rate: 0 },
    ];
    // The first turn is a warm-up.
    for (let turn = 0; turn <= TURNS; turn++)
      for (const side of turn % 2 ? sides : sides.toReversed()) {
        const append = () =>
          sendFor(side.qed, connections, settings.seconds / TURNS, () => request(side.lines));
        const requests = await inTurn(side.qed, () => beside(side.load, append));
        if (turn > 0) side.rate += (events * requests) / TURNS;
      }
    const [rate = 0, baseRate = 0] = sides.map((side) => Math.round(side.rate));
    report(
      `  ${name}: ${rate}/s, baseline ${baseRate}/s; ${(rate / baseRate).toFixed(2)} ×`,
      'at least 0.9',
      rate >= 0.9 * baseRate,
    );
    const backlog = await inTurn(own.qed, () => backlogOf(own.qed));
    console.log(
      `    ${searches.length} searches took ${spread(searches, 0)} ms; backlog of ${backlog} files`,
    );
  }
  await baseline.qed.stop('SIGKILL');
  process.kill(own.qed.pid(), 'SIGCONT');
  await stopNode(own.qed);
}
