// `npm run bench compare`: runs the audit workload on qed and on the installed peers, and prints
// the medians of alternating runs. docs/design/comparison.md describes the options and the method.
// Exits with 1 if a row fails to run.
import { writeFileSync } from 'node:fs';
import { withProcesses } from '../../e2e/harness/processes.ts';
import { describeMachine } from '../machine.ts';
import { APPEND_ROWS, compareAppends } from './appends.ts';
import { CLUSTER_ROWS, compareClusters } from './clusters.ts';
import { compareImmudb, IMMUDB_ROWS } from './immudb.ts';
import { withAuditTable } from './postgres.ts';
import { compareQueries, QUERY_ROWS } from './queries.ts';
import { formatRow, formatTable, ROWS, type Figure, type Report, type RowId } from './results.ts';
import { reportFailure, type Bench } from './runs.ts';
import { IDS, settings, wants } from './settings.ts';
import { compareSlowDisks, SLOW_DISK_ROWS } from './slow-disk.ts';

const { events, runs, seconds, warmup, json } = settings;
/** Eight minutes with the default options. */
const ROW_TIMEOUT_MS = 480_000 * Math.max(1, runs / 7) * Math.max(1, events / 300_000, seconds, warmup / 2);

const machine = describeMachine();
const summary = `${events.toLocaleString('en')} events, medians of ${runs} runs`;
const measured = new Map<RowId, Figure[]>();
const resultOf = (id: RowId) => ({ ...ROWS[id], figures: measured.get(id) ?? [] });
const results = () => IDS.filter((id) => wants(id)).map(resultOf);

/** Reports each row at once, so that an interrupted run keeps its results. */
async function row(id: RowId, measure: () => Promise<Figure[]>): Promise<void> {
  if (!wants(id)) return;
  try {
    measured.set(id, await measure());
  } catch (error) {
    reportFailure(id, error);
  }
  console.error(`${process.uptime().toFixed(0).padStart(4)} s ${formatRow(resultOf(id))}`);
  const report: Report = { machine, settings: summary, results: results() };
  if (json !== undefined) writeFileSync(json, `${JSON.stringify(report, undefined, 2)}\n`);
}

/** Each group has its own servers, so one that crashes or hangs does not affect the next group. */
async function runGroup(ids: readonly RowId[], compare: (bench: Bench) => Promise<void>): Promise<void> {
  if (!wants(...ids)) return;
  await withProcesses(async (processes, directory) => {
    const watchdog = setInterval(() => {
      reportFailure('a row', 'timeout; stopping its servers');
      void processes.killAll();
    }, ROW_TIMEOUT_MS);
    try {
      await compare({
        processes,
        directory,
        row: (...args) => row(...args).finally(() => watchdog.refresh()),
      });
    } finally {
      clearInterval(watchdog);
    }
  }).catch((error: unknown) => reportFailure(ids.join(), error));
}

console.log(`${machine}\n${summary} (lowest–highest)`);
await runGroup(IMMUDB_ROWS, compareImmudb);
await runGroup(SLOW_DISK_ROWS, compareSlowDisks);
await runGroup(QUERY_ROWS, (bench) => withAuditTable((table) => compareQueries(bench, table)));
await runGroup(APPEND_ROWS, (bench) => withAuditTable((table) => compareAppends(bench, table)));
await runGroup(CLUSTER_ROWS, compareClusters);
console.log(`\n${formatTable(results())}`);
