// The part `victoria` of the search benchmark: warm searches of an idle log, beside VictoriaLogs.
import assert from 'node:assert/strict';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Processes } from '../e2e/harness/processes.ts';
import { geometricMean, report } from './machine.ts';
import { take, trailLines, trailQuestions, type Question } from './search-events.ts';
import { ask, timeWarm, untilBuilt } from './search-nodes.ts';
import { inTurn, largePair } from './search-writes.ts';
import { BULK_EVENTS } from './servers.ts';
import { startVictoriaLogs } from './victoria-logs.ts';

/** Covers only the syntax of `trailQuestions`. */
function filtersOf(query: string): string[] {
  if (!query.includes('=')) return [`*:${query}`];
  return query.split(' ').map((term) => {
    const [field, operator, value] = term.split(/(!=|=|>)/);
    if (operator === '>') return `${field}:>${value}`;
    return `${operator === '!=' ? 'NOT ' : ''}${field}:="${value}"`;
  });
}

/** The same question in LogsQL. Except in a page, each row of the answer has a count, `n`. */
function logsqlOf({ q, since, until, tenant, limit, by, buckets }: Question): string {
  const filters = q === undefined ? ['*'] : filtersOf(q);
  if (since) filters.push(`_time:[${since}, ${until}]`);
  if (tenant) filters.push(`recipientAccountId:=${tenant.replace('org-', '')}`);
  const matches = filters.join(' ');
  if (limit) return matches;
  if (by) return `${matches} | top 10 by (${by}) hits as n`;
  return `${matches} | stats ${buckets ? 'by (_time:1d) ' : ''}count() n`;
}

function writeTrail(path: string, events: number): void {
  const lines = trailLines();
  for (let left = events; left > 0; left -= BULK_EVENTS)
    appendFileSync(path, `${take(lines, Math.min(left, BULK_EVENTS)).join('\n')}\n`);
}

export async function compareVictoria(processes: Processes, directory: string): Promise<void> {
  const { qed, appended } = (await largePair(processes, directory))[0]!;
  await inTurn(qed, async () => {
    // The part `import` may have added to the log.
    const [ndjson, events] = [join(directory, 'trail.ndjson'), appended()];
    writeTrail(ndjson, events);
    const victoria = await startVictoriaLogs(processes, join(directory, 'victoria'), ndjson, 'eventTime');
    if (!victoria) {
      console.log('  not measured, because victoria-logs is not installed');
      return;
    }
    await untilBuilt(qed);

    const timeAll = async () => {
      const rows = [];
      for (const [name, question] of Object.entries(trailQuestions())) {
        const [logsql, { limit, by }] = [logsqlOf(question), question];
        const own = await timeWarm(() => ask(qed, question));
        const other = await timeWarm(() => (limit ? victoria.page(logsql, limit) : victoria.count(logsql)));
        // VictoriaLogs counts only the matches that have one of the top values.
        const isRight = by ? other.answer > 0 && other.answer <= own.answer : other.answer === own.answer;
        assert(isRight, `"${name}" has ${own.answer} matches, and ${other.answer} in VictoriaLogs`);
        rows.push({ name, own: own.ms, other: other.ms });
      }
      return rows;
    };
    // The first pass is a warm-up.
    await timeAll();
    const rows = await timeAll();
    for (const { name, own, other } of rows)
      console.log(
        `  ${name.padEnd(16)}${own.toFixed(1).padStart(7)} ms, VictoriaLogs ${other.toFixed(1)} ms`,
      );
    const ratio = geometricMean(rows.map(({ own, other }) => own / other));
    report(`  geometric mean at ${events} events: ${ratio.toFixed(2)} ×`, 'at most 0.6', ratio <= 0.6);
    await victoria.stop();
  });
}
