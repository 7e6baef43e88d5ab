// The part `recent` of the search benchmark: the last hour of a log, and of one four times as long.
import assert from 'node:assert/strict';
import { type Processes } from '../e2e/harness/processes.ts';
import { repeatFor } from './load.ts';
import { report } from './machine.ts';
import { compareReads } from './paired-logs.ts';
import { type Lines } from './search-events.ts';
import { ask, loadedLog, SEGMENT_EVENTS, withCopy } from './search-nodes.ts';
import { settings } from './search-settings.ts';
import { type Qed } from './servers.ts';

const EVENTS_PER_HOUR = 1_440;

const timeOf = (index: number) =>
  new Date(Date.UTC(2020, 0, 1) + (index * 3_600_000) / EVENTS_PER_HOUR).toISOString();

/** The events are small, to load fast. What grows with the log is the number of rows and files. */
function* linesFrom(first: number): Lines {
  for (let index = first; ; index++) yield `{"eventTime":"${timeOf(index)}","readOnly":${index % 2 === 0}}`;
}

function lastHourOf(qed: Qed, size: number): () => Promise<void> {
  const question = { q: 'readOnly=false', since: timeOf(size - EVENTS_PER_HOUR), until: timeOf(size) };
  return async () => assert.equal(await ask(qed, question), EVENTS_PER_HOUR / 2, 'the matches');
}

export async function compareRecent(processes: Processes, directory: string): Promise<void> {
  const { events } = settings;
  // Whole segments, so that both logs have equally many unsealed events.
  const added = SEGMENT_EVENTS * Math.ceil((3 * events) / SEGMENT_EVENTS);
  const shortLog = await loadedLog(processes, directory, { name: 'short', lines: () => linesFrom(0) });
  const longLog = await loadedLog(processes, directory, {
    name: 'long',
    continues: shortLog,
    events: added,
    lines: () => linesFrom(events),
  });
  await withCopy(processes, directory, shortLog, (short) =>
    withCopy(processes, directory, longLog, async (long) => {
      const askLong = lastHourOf(long, events + added);
      const askShort = lastHourOf(short, events);
      // A warm-up, with equally many searches for both.
      await repeatFor(settings.seconds / 3, [() => askLong().then(askShort)]);
      const { ratio, text } = await compareReads(askLong, askShort, `of ${events}:`);
      report(`  last hour of ${events + added} events: ${text}`, 'at most 1.5', ratio <= 1.5);
    }),
  );
}
