// The part `tools` of the search benchmark: complete and quick searches of one log, beside grep, jq
// and, if it is installed, VictoriaLogs. No label covers a query, and every count is checked.
import assert from 'node:assert/strict';
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { median } from '../../cmd/cluster/print-status.ts';
import { type Client } from '../../src/client/index.ts';
import { type Processes, type RunningProcess } from '../e2e/harness/processes.ts';
import { sendAll } from './load.ts';
import { cpuSecondsOf, megabytes, peakBytesOf, report, sumOf } from './machine.ts';
import { clientOf } from './sdk.ts';
import {
  DENIED_EVERY,
  FAILED_EVERY,
  requestsOf,
  searchBatches,
  searchLog,
  type SearchBatch,
} from './search-log.ts';
import { BULK_CONNECTIONS, startQed, type Qed } from './servers.ts';
import { untilBuilt } from './search-nodes.ts';
import { settings } from './search-settings.ts';
import { loadedVictoriaLogs } from './victoria-logs.ts';

const { events } = settings;
const JQ_EVENTS = Math.min(events, 1_000_000);
/** A measurement is repeated until it has this many runs, or has taken this long. */
const RUNS_MAX = 5;
const SECONDS_MAX = 5;

interface Question {
  readonly name: string;
  readonly query: string;
  /** For a count by field. */
  readonly field?: string;
  /** The question matches one event in `every`. */
  readonly every: number;
  /** The same question for grep, jq and VictoriaLogs. */
  readonly text: string;
  readonly jq: string;
  readonly logsql: string;
}

const jqCount = (test: string) => `reduce (inputs | select(${test})) as $_ (0; . + 1)`;
const DENIED = {
  query: 'errorCode:AccessDenied',
  every: DENIED_EVERY,
  text: '"errorCode":"AccessDenied"',
};
/** jq and VictoriaLogs are told the field of the phrase, which qed is not. */
const QUESTIONS: readonly Question[] = [
  {
    name: 'phrase',
    query: '"Failed password"',
    every: FAILED_EVERY,
    text: 'Failed password',
    jq: jqCount('.message // "" | contains("Failed password")'),
    logsql: '"Failed password" | stats count() n',
  },
  {
    name: 'field',
    ...DENIED,
    jq: jqCount('.errorCode == "AccessDenied"'),
    logsql: 'errorCode:=AccessDenied | stats count() n',
  },
  {
    name: 'count by field',
    ...DENIED,
    field: 'target.type',
    jq: 'reduce (inputs | select(.errorCode == "AccessDenied")) as $e ({}; .[$e.target.type] += 1)',
    logsql: 'errorCode:=AccessDenied | stats by (target.type) count() n',
  },
];

/** Writes the events to `all`, and those for jq to `first`, as it yields them. */
function* exportBatches(all: string, first: string): Generator<SearchBatch> {
  for (const path of [all, first]) writeFileSync(path, '');
  for (const batch of searchBatches(0, events)) {
    const lines = batch.ndjson();
    for (const path of new Set(batch.first < JQ_EVENTS ? [all, first] : [all])) appendFileSync(path, lines);
    yield batch;
  }
}

/** The median of the seconds. `count` must find the expected number of matches. */
async function time(expected: number, count: () => Promise<number>): Promise<number> {
  const runs: number[] = [];
  while (runs.length < RUNS_MAX && runs.reduce((sum, one) => sum + one, 0) < SECONDS_MAX) {
    const start = performance.now();
    assert.equal(await count(), expected, 'the number of matches');
    runs.push((performance.now() - start) / 1_000);
  }
  return median(runs);
}

/** Adds up the numbers that the program prints. */
async function countOf(child: RunningProcess): Promise<number> {
  assert.equal(await child.ended, 0, child.output());
  return sumOf(child.stdout().match(/(?<![\w.])\d+/g) ?? []);
}

async function timeCommand(qed: Qed, { query, field, every }: Question, flags: readonly string[]) {
  const output = field === undefined ? ['--count'] : ['--count-by', field];
  let peak = 0;
  const seconds = await time(Math.floor(events / every), () => {
    const child = qed.run(['search', query, ...output, ...flags, '-e', qed.url, '--trust', qed.vkey]);
    // The counter disappears with the process.
    const timer = setInterval(() => (peak = Math.max(peak, peakBytesOf(child.pid) ?? 0)), 25);
    return countOf(child).finally(() => clearInterval(timer));
  });
  return { seconds, note: `, peak RSS ${megabytes(peak)}` };
}

async function timeSdk(qed: Qed, client: Client, { query, field, every }: Question, isQuick: boolean) {
  let runs = 0;
  async function count(): Promise<number> {
    runs++;
    if (field === undefined)
      return isQuick ? (await client.quickSearch(query).stats()).count : client.search(query).count();
    const counts = isQuick
      ? (await client.quickSearch(query).stats({ by: [field], top: 1_000 })).by[field]!
      : await client.search(query).countBy(field);
    return sumOf(counts.values.map((value) => value.count));
  }
  const before = cpuSecondsOf(qed.pid()) ?? NaN;
  const seconds = await time(Math.floor(events / every), count);
  const cpu = ((cpuSecondsOf(qed.pid()) ?? NaN) - before) / runs;
  return { seconds, note: `, ${cpu.toFixed(2)} s of the node's CPU` };
}

export async function compareTools(processes: Processes, directory: string): Promise<void> {
  const { root, ...log } = searchLog(settings.dir ?? directory, events);
  const all = join(root, 'events.ndjson');
  const first = events > JQ_EVENTS ? join(root, 'first.ndjson') : all;
  const qed = await startQed(processes, log.path);
  if (!log.isFilled) {
    const seconds = await sendAll(qed, BULK_CONNECTIONS, requestsOf(exportBatches(all, first)));
    log.markFilled();
    console.log(`appended ${events} events in ${seconds.toFixed(1)} s`);
  }
  await untilBuilt(qed);
  const victoria = await loadedVictoriaLogs(processes, join(root, 'victoria'), all, 'time');
  const client = await clientOf(qed);
  for (let run = 0; run < 3; run++) await client.quickSearch(DENIED.query).stats();

  for (const question of QUESTIONS) {
    const { name, every, text, logsql } = question;
    const expected = Math.floor(events / every);
    const run = (executable: string, ...args: string[]) => countOf(processes.start(args, { executable }));
    const grep = await time(expected, () => run('grep', '-cF', text, all));
    const jqPart = await time(Math.floor(JQ_EVENTS / every), () => run('jq', '-n', question.jq, first));
    const jq = (jqPart * events) / JQ_EVENTS;
    function print(what: string, { seconds, note = '' }: { seconds: number; note?: string }): void {
      const ratios = `${(jq / seconds).toFixed(2)} × jq, ${(grep / seconds).toFixed(2)} × grep`;
      console.log(`  ${what.padEnd(20)}${seconds.toFixed(3).padStart(9)} s  ${ratios}${note}`);
    }
    console.log(`${name}: ${expected} of ${events} events`);
    print('grep', { seconds: grep, note: question.field === undefined ? '' : ', without grouping' });
    print('jq', { seconds: jq, note: events > JQ_EVENTS ? `, extrapolated from ${JQ_EVENTS} events` : '' });
    if (victoria) print('VictoriaLogs', { seconds: await time(expected, () => victoria.count(logsql)) });
    print('quick, command', await timeCommand(qed, question, ['--quick']));
    print('quick, warm SDK', await timeSdk(qed, client, question, true));
    // On a large log, each takes minutes. A count differs little from its count by field, and the
    // SDK little from the command.
    const isSmall = events <= JQ_EVENTS;
    if (isSmall || question.name !== 'field')
      print('complete, command', await timeCommand(qed, question, []));
    if (isSmall) print('complete, warm SDK', await timeSdk(qed, client, question, false));
  }
  const peak = peakBytesOf(qed.pid()) ?? NaN;
  const limit = await qed.metric('qed_memory_limit_bytes');
  report(
    `peak resident memory of the node: ${megabytes(peak)}`,
    `at most ${megabytes(limit)}`,
    peak <= limit,
  );
  await Promise.all([qed.stop('SIGTERM'), victoria?.stop()]);
}
