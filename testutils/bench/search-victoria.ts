// The part `victoria` of the search benchmark prints the table in docs/design/comparison.md. It
// imports the same records into qed and VictoriaLogs. For each question, it then restarts each
// server, times the first request and its repetitions, and compares the two answers.
import { mkdirSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { type TopValues } from '../../src/core/search/wire.ts';
import { type Processes } from '../e2e/harness/processes.ts';
import { elapsed, geometricMean, report, untilIdle } from './machine.ts';
import { take, trailLines, trailQuestions, type Question } from './search-events.ts';
import { appendLines, responseTo, startNode, timeWarm, untilBuilt } from './search-nodes.ts';
import { settings } from './search-settings.ts';
import { BULK_CONNECTIONS, BULK_EVENTS, type Qed } from './servers.ts';
import { startVictoriaLogs, type VictoriaLogs } from './victoria-logs.ts';

/** A restarted server has settled once it uses less than this share of a core. */
const SETTLED_CPU = 0.3;

/** In a form that is equal for both systems. */
interface Answer {
  readonly count?: number;
  /**
   * The times of a page's events, newest first. The systems can choose different events of the same
   * second.
   */
  readonly times?: readonly number[];
  readonly top?: readonly string[];
  /** The counts by the start of their bucket, without the empty ones. */
  readonly histogram?: { readonly widthMs: number; readonly counts: ReadonlyMap<number, number> };
}

interface Timing {
  readonly firstMs: number;
  readonly ms: number;
}

export async function compareVictoria(processes: Processes, directory: string): Promise<void> {
  const { events, memory } = settings;
  const root = resolve(settings.dir ?? directory, `victoria-${events}`);
  rmSync(root, { recursive: true, force: true });
  mkdirSync(root, { recursive: true });
  const victoria = await startVictoriaLogs(processes, join(root, 'victoria'), 'eventTime');
  if (!victoria) {
    console.log('  not measured, because victoria-logs is not installed');
    return;
  }
  const meanBytes = Math.round(Buffer.byteLength(take(trailLines(), 2_000).join('')) / 2_000);
  console.log(`  ${events} records of ${meanBytes} bytes, Node ${process.versions.node}, --memory ${memory}`);

  const victoriaRate = await timeImport('VictoriaLogs', () => insertTrail(victoria));
  await untilIdle(victoria.pid());
  const qed = await startNode(processes, join(root, 'log'));
  const qedRate = await timeImport('qed', () => appendLines(qed, trailLines(), events));
  await untilBuilt(qed);

  console.log('\n| ms | qed, warm | VictoriaLogs | qed, after a restart | VictoriaLogs |');
  console.log(`|${' --- |'.repeat(5)}`);
  const results = [];
  for (const [name, question] of Object.entries(trailQuestions())) {
    const own = await timeAfterRestart(qed, () => askQed(qed, question));
    const widthMs = own.answer.histogram?.widthMs;
    const other = await timeAfterRestart(victoria, () => askVictoria(victoria, question, widthMs));
    printRow(name, own, other);
    results.push({ name, own, other });
  }
  const qedMean = meanOf(results.map(({ own }) => own));
  const victoriaMean = meanOf(results.map(({ other }) => other));
  printRow(`geometric mean of ${results.length} questions`, qedMean, victoriaMean);

  await Promise.all([qed.stop('SIGTERM'), victoria.stop('SIGTERM')]);
  const disk = [qed, victoria].map(({ diskBytes }) => Math.round(diskBytes() / events));
  console.log('\n| | qed | VictoriaLogs |\n| --- | --- | --- |');
  console.log(`| import, events per second; only qed waits for the disk | ${qedRate} | ${victoriaRate} |`);
  console.log(`| disk, bytes per event | ${disk.join(' | ')} |\n`);

  const different = results.filter(({ own, other }) => !isDeepStrictEqual(own.answer, other.answer));
  for (const { name, own, other } of different)
    console.dir({ name, qed: own.answer, VictoriaLogs: other.answer }, { depth: null });
  report(`  different answers: ${different.length}`, 'none', different.length === 0);
  const ratio = qedMean.ms / victoriaMean.ms;
  report(`  warm, against VictoriaLogs: ${ratio.toFixed(2)} ×`, 'at most 0.6', ratio <= 0.6);
}

/** Returns events per second, and prints what this process took from the server's cores. */
async function timeImport(name: string, run: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage();
  const seconds = (await elapsed(run)) / 1_000;
  const { user, system } = process.cpuUsage(before);
  const cpu = ((user + system) / 1e6).toFixed(1);
  console.log(`  ${name} imported them in ${seconds.toFixed(1)} s; the sender used ${cpu} s of CPU`);
  return Math.round(settings.events / seconds);
}

/** With as many connections and events per request as qed gets. */
async function insertTrail(victoria: VictoriaLogs): Promise<void> {
  const lines = trailLines();
  let left = settings.events;
  async function send(): Promise<void> {
    while (left > 0) {
      const batch = take(lines, Math.min(left, BULK_EVENTS));
      left -= batch.length;
      await victoria.insert(Buffer.from(batch.join('\n')));
    }
  }
  await Promise.all(Array.from({ length: BULK_CONNECTIONS }, send));
  await victoria.flush();
}

/** The operating system's cache stays warm. */
async function timeAfterRestart(server: Qed | VictoriaLogs, ask: () => Promise<Answer>) {
  await server.stop('SIGTERM');
  await server.restart();
  await untilIdle(server.pid(), SETTLED_CPU);
  return timeWarm(ask);
}

async function askQed(qed: Qed, question: Question): Promise<Answer> {
  const { limit, by } = question;
  // VictoriaLogs orders a page by time, and not by arrival.
  const response = await responseTo(qed, limit ? { ...question, sort: 'time' } : question);
  if ('events' in response) return { times: response.events.map(({ eventTime }) => eventTime) };
  if (by) return { top: topOf(response.by[by]!.values) };
  if (!response.histogram) return { count: response.count };
  const { widthMs, buckets } = response.histogram;
  const filled = buckets.filter(({ count }) => count > 0);
  return { histogram: { widthMs, counts: new Map(filled.map(({ start, count }) => [start, count])) } };
}

/** `widthMs` is the width of the buckets that qed chose, if the question asks for a histogram. */
async function askVictoria(victoria: VictoriaLogs, question: Question, widthMs?: number): Promise<Answer> {
  const { limit, by } = question;
  const filter = filterOf(question);
  if (limit) {
    const rows = await victoria.rows(filter, limit);
    return { times: rows.map((row) => Date.parse(row['_time']!)).sort((a, b) => b - a) };
  }
  if (by) {
    const rows = await victoria.rows(`${filter} | top 10 by (${by}) hits as n`);
    return { top: topOf(rows.map((row) => ({ value: row[by]!, count: Number(row['n']) }))) };
  }
  if (widthMs) {
    const rows = await victoria.rows(`${filter} | stats by (_time:${widthMs}ms) count() n`);
    const counts = new Map(rows.map((row) => [Date.parse(row['_time']!), Number(row['n'])]));
    return { histogram: { widthMs, counts } };
  }
  const [total] = await victoria.rows(`${filter} | stats count() n`);
  return { count: Number(total!['n']) };
}

/** Omits the values with the lowest count, because the systems may break that tie differently. */
function topOf(values: TopValues['values']): string[] {
  const lowest = Math.min(...values.map(({ count }) => count));
  return values.map(({ value, count }) => (count === lowest ? `${count}` : `${count} ${value}`)).sort();
}

/** Selects the same events in LogsQL. */
function filterOf({ q, since, until, tenant }: Question): string {
  const filters = q === undefined ? ['*'] : termsOf(q);
  if (since) filters.push(`_time:[${since}, ${until}]`);
  if (tenant) filters.push(`recipientAccountId:=${tenant.replace('org-', '')}`);
  return filters.join(' ');
}

/**
 * Covers only the syntax of `trailQuestions`. Unlike in qed, words are case-sensitive, which lets
 * VictoriaLogs use its Bloom filters.
 */
function termsOf(query: string): string[] {
  if (!query.includes('=')) return [`*:${query}`];
  return query.split(' ').map((term) => {
    const [field, operator, value] = term.split(/(!=|=|>)/);
    if (operator === '>') return `${field}:>${value}`;
    return `${operator === '!=' ? 'NOT ' : ''}${field}:="${value}"`;
  });
}

function meanOf(timings: readonly Timing[]): Timing {
  return {
    firstMs: geometricMean(timings.map(({ firstMs }) => firstMs)),
    ms: geometricMean(timings.map(({ ms }) => ms)),
  };
}

function printRow(name: string, own: Timing, other: Timing): void {
  const cells = [own.ms, other.ms, own.firstMs, other.firstMs].map((ms) => ms.toFixed(1));
  console.log(`| ${name} | ${cells.join(' | ')} |`);
}
