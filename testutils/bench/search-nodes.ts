// Loads and reuses the logs of the search benchmark, and times the questions that a node answers.
import assert from 'node:assert/strict';
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { median } from '../../cmd/cluster/print-status.ts';
import { type PageJson, type SearchStats } from '../../src/core/search/wire.ts';
import { type Processes } from '../e2e/harness/processes.ts';
import { until } from '../fixtures/wait-until.ts';
import { sendAll } from './load.ts';
import { elapsed, megabytes, peakBytesOf, perSecond, report, untilIdle } from './machine.ts';
import { bulkRequest, trailLines, type Lines, type Question } from './search-events.ts';
import { settings } from './search-settings.ts';
import { API_KEY, BULK_CONNECTIONS, BULK_EVENTS, startQed, type Qed, type QedOptions } from './servers.ts';

export const SEGMENT_EVENTS = 65_536;
const WAIT_MS = 3_600_000;
/** A question is repeated until it has this many runs, or has taken this long. */
const RUNS_MAX = 5;
const REPEAT_MS = 1_500;

export const startNode = (processes: Processes, path: string, options?: QedOptions): Promise<Qed> =>
  startQed(processes, path, ['--memory', settings.memory], options);

/** The payloads files whose columns are not built yet. */
export const backlogOf = (qed: Qed): Promise<number> => qed.metric('qed_column_backlog_files');

export async function untilBuilt(qed: Qed): Promise<void> {
  await untilIdle(qed.pid());
  await until('the columns are built', async () => (await backlogOf(qed)) === 0, WAIT_MS);
}

/** Returns the seconds that it took. */
export function appendLines(qed: Qed, lines: Lines, events: number): Promise<number> {
  function* requests(): Generator<Buffer> {
    for (let left = events; left > 0; left -= BULK_EVENTS)
      yield bulkRequest(lines, Math.min(left, BULK_EVENTS));
  }
  return sendAll(qed, BULK_CONNECTIONS, requests());
}

export async function fill(qed: Qed, lines: Lines, events: number): Promise<void> {
  const seconds = await appendLines(qed, lines, events);
  console.log(`  appended ${events} events at ${perSecond(events, 1_000 * seconds)}`);
}

export function copyLog(log: string, path: string): void {
  for (const suffix of ['', '-raft'])
    cpSync(resolve(log) + suffix, path + suffix, { recursive: true, preserveTimestamps: true });
}

interface LogRecipe {
  readonly name: string;
  readonly lines: () => Lines;
  /** How many lines to append. Default: `--events`. */
  readonly events?: number;
  /** A loaded log, to a copy of which they are appended. */
  readonly continues?: string;
  /** Runs before the first event. */
  readonly prepare?: (qed: Qed) => Promise<void>;
}

/** Returns the data directory of a stopped node. It is loaded unless an earlier run has done so. */
export async function loadedLog(processes: Processes, directory: string, recipe: LogRecipe): Promise<string> {
  const source = settings.file === undefined ? 'generated' : basename(settings.file);
  const root = resolve(settings.dir ?? directory, `${recipe.name}-${source}-${settings.events}`);
  const path = join(root, 'log');
  const done = join(root, 'log.done');
  if (existsSync(done)) return path;
  rmSync(root, { recursive: true, force: true });
  mkdirSync(root, { recursive: true });
  if (recipe.continues !== undefined) copyLog(recipe.continues, path);
  const qed = await startNode(processes, path);
  await recipe.prepare?.(qed);
  await fill(qed, recipe.lines(), recipe.events ?? settings.events);
  console.log(`  columns were built ${((await elapsed(() => untilBuilt(qed))) / 1_000).toFixed(0)} s later`);
  await stopNode(qed);
  writeFileSync(done, '');
  return path;
}

/** The CloudTrail records, without rules. */
export const trailLog = async (processes: Processes, directory: string): Promise<string> =>
  settings.log ?? loadedLog(processes, directory, { name: 'trail', lines: trailLines });

/** Runs an idle node on a copy of the log, so that no part changes what the next one measures. */
export async function withCopy<Result>(
  processes: Processes,
  directory: string,
  log: string,
  work: (qed: Qed) => Promise<Result>,
): Promise<Result> {
  const path = join(mkdtempSync(join(directory, 'copy-')), 'log');
  copyLog(log, path);
  const qed = await startNode(processes, path);
  await untilBuilt(qed);
  const result = await work(qed);
  await stopNode(qed);
  rmSync(dirname(path), { recursive: true });
  return result;
}

export async function reportPeak(qed: Qed): Promise<void> {
  const peak = peakBytesOf(qed.pid()) ?? NaN;
  const limit = await qed.metric('qed_memory_limit_bytes');
  report(`  peak resident memory: ${megabytes(peak)}`, `at most ${megabytes(limit)}`, peak <= limit);
}

async function stopNode(qed: Qed): Promise<void> {
  await reportPeak(qed);
  await qed.stop('SIGTERM');
}

export async function responseTo({ url }: Qed, question: Question, apiKey = API_KEY) {
  const route = 'limit' in question ? '/search' : '/search/stats';
  const response = await fetch(`${url}${route}?${new URLSearchParams(question).toString()}`, {
    headers: { 'api-key': apiKey },
  });
  const text = await response.text();
  assert(response.ok, text);
  return JSON.parse(text) as PageJson | SearchStats;
}

/** Returns the number of matches, or of the rows in the page. */
export async function ask(qed: Qed, question: Question, apiKey = API_KEY): Promise<number> {
  const response = await responseTo(qed, question, apiKey);
  return 'events' in response ? response.events.length : response.count;
}

/** The answer and milliseconds of a first run, and the median of the warm runs after it. */
export async function timeWarm<Answer>(run: () => Promise<Answer>) {
  const begin = performance.now();
  const answer = await run();
  const firstMs = performance.now() - begin;
  const runs: number[] = [];
  for (const start = performance.now(); runs.length < RUNS_MAX && performance.now() - start < REPEAT_MS;)
    runs.push(await elapsed(run));
  return { answer, firstMs, ms: median(runs) };
}

export async function timeEach(qed: Qed, questions: readonly Question[]) {
  const results = [];
  for (const question of questions) results.push(await timeWarm(() => ask(qed, question)));
  return results;
}
