// The parts of the search benchmark that compare a node under writes with a baseline. Loading takes
// most of the time, so they share two pairs of nodes, and must run in the order of `PART_NAMES`.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { median } from '../../cmd/cluster/print-status.ts';
import { type Processes } from '../e2e/harness/processes.ts';
import { beside, repeatFor, sendFor, withConnections } from './load.ts';
import { cpuSecondsOf, elapsed, report, spread } from './machine.ts';
import {
  bulkRequest,
  singleRequest,
  TOP_TEN,
  trailLines,
  trailQuestions,
  type Lines,
} from './search-events.ts';
import {
  appendLines,
  ask,
  backlogOf,
  reportPeak,
  SEGMENT_EVENTS,
  startNode,
  timeEach,
  untilBuilt,
} from './search-nodes.ts';
import { settings } from './search-settings.ts';
import { BULK_CONNECTIONS, BULK_EVENTS, type Qed } from './servers.ts';

const TURNS = 10;
const WRITERS = 32;
/** A reader pauses between searches. */
const PAUSE_MS = 1_000;

interface Side {
  readonly qed: Qed;
  /** The events that it has not got yet. */
  readonly lines: Lines;
  /** The node's CPU seconds before the first event. */
  readonly startCpu: number;
  /** Events per second while it was loaded, without searches. */
  readonly bulkRate: number;
}

/** This checkout, and then the baseline if there is one. */
type Pair = readonly Side[];

/** A node is suspended between its turns, so that its background work slows only itself. */
async function inTurn<Result>(qed: Qed, work: () => Promise<Result>): Promise<Result> {
  process.kill(qed.pid(), 'SIGCONT');
  const result = await work();
  process.kill(qed.pid(), 'SIGSTOP');
  return result;
}

async function onEach<Result>(pair: Pair, work: (side: Side) => Promise<Result>): Promise<Result[]> {
  const results: Result[] = [];
  for (const side of pair) results.push(await inTurn(side.qed, () => work(side)));
  return results;
}

/** The mean result of each side. The order reverses in each turn, to cancel drift. */
async function meansOfTurns<Node extends Pick<Side, 'qed'>>(
  nodes: readonly Node[],
  work: (node: Node) => Promise<number>,
): Promise<number[]> {
  const totals = nodes.map((node) => ({ node, sum: 0 }));
  for (let turn = 0; turn < TURNS; turn++)
    for (const total of turn % 2 ? totals : totals.toReversed())
      total.sum += await inTurn(total.node.qed, () => work(total.node));
  return totals.map(({ sum }) => sum / TURNS);
}

/** Returns a function that loads a pair when a part first needs it. */
function sharedPair(name: string, events: number) {
  async function load(processes: Processes, directory: string): Promise<Pair> {
    const builds = settings.baseline === undefined ? [{}] : [{}, { build: settings.baseline }];
    const nodes = [];
    for (const [i, options] of builds.entries()) {
      const qed = await startNode(processes, join(directory, `${name}-${i}`), options);
      nodes.push({ qed, lines: trailLines(), startCpu: cpuSecondsOf(qed.pid()) ?? NaN });
    }
    const perTurn = Math.ceil(events / TURNS);
    const seconds = await meansOfTurns(nodes, ({ qed, lines }) => appendLines(qed, lines, perTurn));
    console.log(`  loaded ${perTurn * TURNS} events without a search`);
    return nodes.map((node, i) => ({ ...node, bulkRate: perTurn / seconds[i]! }));
  }
  let pair: Promise<Pair> | undefined;
  return (processes: Processes, directory: string) => (pair ??= load(processes, directory));
}

/** Just over four segments, so that nearly every event gets columns. */
const smallPair = sharedPair('small', Math.min(settings.events, 4 * SEGMENT_EVENTS + BULK_EVENTS));
const largePair = sharedPair('large', settings.events);

function reportRatio(
  name: string,
  [own = NaN, baseline]: readonly number[],
  unit: string,
  [bound, limit]: readonly ['at least' | 'at most', number],
): void {
  const result = `  ${name}: ${Math.round(own)}${unit}`;
  if (baseline === undefined) {
    console.log(`${result} (the target needs --baseline)`);
    return;
  }
  const ratio = own / baseline;
  report(
    `${result}, baseline ${Math.round(baseline)}${unit}; ${ratio.toFixed(2)} ×`,
    `${bound} ${limit}`,
    bound === 'at least' ? ratio >= limit : ratio <= limit,
  );
}

export async function compareCpu(processes: Processes, directory: string): Promise<void> {
  const micros = await onEach(await smallPair(processes, directory), async ({ qed, startCpu }) => {
    await untilBuilt(qed);
    return (1e6 * ((cpuSecondsOf(qed.pid()) ?? NaN) - startCpu)) / (await qed.size());
  });
  reportRatio('CPU per event, with columns', micros, ' µs', ['at most', 0.9]);
}

export async function compareSingles(processes: Processes, directory: string): Promise<void> {
  const pair = await smallPair(processes, directory);
  const appendFor = (seconds: number) => (side: Side) =>
    sendFor(side.qed, WRITERS, seconds, () => singleRequest(side.lines));
  await onEach(pair, ({ qed }) => untilBuilt(qed));
  // A warm-up.
  await onEach(pair, appendFor(settings.seconds / 3));
  const rates = await meansOfTurns(pair, appendFor(settings.seconds / TURNS));
  reportRatio('single appends without searches', rates, '/s', ['at least', 0.9]);
}

export async function compareBulks(processes: Processes, directory: string): Promise<void> {
  const rates = (await largePair(processes, directory)).map(({ bulkRate }) => bulkRate);
  reportRatio('bulk appends without searches', rates, '/s', ['at least', 0.75]);
}

interface Writes {
  readonly connections: number;
  /** In each request. */
  readonly events: number;
  readonly request: (lines: Lines) => Buffer;
}

/** Asks for the top ten while the writes go on. The time of a failed search counts too. */
async function searchBeside({ qed, lines }: Side, writes: Writes, seconds: number) {
  const times: number[] = [];
  const failures: string[] = [];
  async function search(): Promise<void> {
    await sleep(PAUSE_MS);
    times.push(
      await elapsed(() => ask(qed, TOP_TEN).catch((error: unknown) => failures.push(String(error)))),
    );
  }
  let appended = 0;
  const ms = await withConnections(qed, writes.connections, (connections) => {
    const writers = connections.map(({ send }) => async () => {
      await send(writes.request(lines));
      appended += writes.events;
    });
    return elapsed(() => beside(writers, () => repeatFor(seconds, [search])));
  });
  const rate = (1_000 * appended) / ms;
  console.log(
    `  ${qed.build === settings.baseline ? 'baseline' : 'qed'}: ${times.length} searches took ${spread(times, 0)} ms, the first ${times[0]!.toFixed(0)}, beside ${Math.round(rate)} events/s`,
  );
  if (failures.length > 0) console.log(`    ${failures.length} failed: ${failures[0]!.trim()}`);
  return { firstMs: times[0]!, ms: median(times), failed: failures.length, rate };
}

export async function compareBesideWriters(processes: Processes, directory: string): Promise<void> {
  const writes = { connections: WRITERS, events: 1, request: singleRequest };
  const results = await onEach(await smallPair(processes, directory), async (side) => {
    await untilBuilt(side.qed);
    await ask(side.qed, TOP_TEN);
    return searchBeside(side, writes, settings.seconds);
  });
  const medians = results.map(({ ms }) => ms);
  reportRatio(`top ten beside ${WRITERS} writers`, medians, ' ms', ['at most', 0.25]);
  report(`  failed searches: ${results[0]!.failed}`, 'none', results[0]!.failed === 0);
}

/** The nodes were suspended right after their load, so it goes on with the backlog that it left. */
export async function compareImports(processes: Processes, directory: string): Promise<void> {
  const pair = await largePair(processes, directory);
  const writes = { connections: BULK_CONNECTIONS, events: BULK_EVENTS, request: bulkRequest };
  const results = await onEach(pair, (side) => searchBeside(side, writes, 2 * settings.seconds));
  const { ms, failed } = results[0]!;
  report(`  top ten during the import: ${ms.toFixed(0)} ms, ${failed} failed`, 'no timeout', failed === 0);
  const firstTimes = results.map(({ firstMs }) => firstMs);
  reportRatio('the first top ten', firstTimes, ' ms', ['at most', 0.5]);
  const rates = results.map(({ rate }) => rate);
  reportRatio('the import beside searches', rates, '/s', ['at least', 1.3]);
  const ratios = results.map(({ rate }, i) => rate / pair[i]!.bulkRate);
  report(
    `  its rate against that without searches: ${ratios.map((ratio) => `${ratio.toFixed(2)} ×`).join(', baseline ')}`,
    'at least 0.25',
    ratios[0]! >= 0.25,
  );
  const { qed } = pair[0]!;
  await inTurn(qed, async () => {
    await measureSettling(qed);
    await reportPeak(qed);
  });
}

/** An import that fills all cores postpones the final files, so searches read many small ones. */
async function measureSettling(qed: Qed): Promise<void> {
  const start = performance.now();
  const names = ['top ten', 'rare word', 'field, count', 'one ID'];
  const all = trailQuestions();
  const questions = names.map((name) => all[name]!);
  await sleep(PAUSE_MS);
  const backlog = await backlogOf(qed);
  const unsettled = await timeEach(qed, questions);
  await untilBuilt(qed);
  const seconds = Math.round((performance.now() - start) / 1_000);
  console.log(
    `  ${backlog} segments lacked final files a second after the import, and none after ${seconds} s`,
  );
  for (const [i, settled] of (await timeEach(qed, questions)).entries()) {
    const { answer, ms } = unsettled[i]!;
    assert.equal(answer, settled.answer, 'the number of matches');
    report(
      `  ${names[i]!} after the import: ${ms.toFixed(0)} ms, settled ${settled.ms.toFixed(0)} ms; ${(ms / settled.ms).toFixed(2)} ×`,
      'at most 2',
      ms <= 2 * settled.ms,
    );
  }
}
