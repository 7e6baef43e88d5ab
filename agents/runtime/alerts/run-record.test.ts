import { openMemoryStore } from '../../../src/server/storage/memory.ts';
import { type AlertInput } from './alerts.ts';
import { watchConditions } from './conditions.ts';
import { openRunRecord } from './run-record.ts';

interface Run {
  readonly seconds: number;
  /** Undefined if the run does not get to check the log. */
  readonly log?: 'up' | 'down';
  readonly isStopped?: boolean;
}

/** The subjects of each run's alerts. An outage of the log is reported after 15 seconds. */
async function alertsOf(runs: readonly Run[]): Promise<string[]> {
  const store = openMemoryStore();
  const all: string[] = [];
  for (const { seconds, log, isStopped } of runs) {
    const subjects = new Set<string>();
    const alerts = { raise: ({ subject }: AlertInput) => void subjects.add(subject), clear: () => undefined };
    let ms = 0;
    const now = () => ms;
    const record = await openRunRecord(store, alerts, now);
    const conditions = watchConditions({ ...alerts, now, waited: record.waited });
    for (; ms < seconds * 1000; ms += 1000) {
      if (log) conditions.set('outage', 'log', log === 'down' ? { message: 'down' } : undefined, 15_000);
      await record.save(conditions.waited());
    }
    if (isStopped) await record.close(conditions.waited());
    all.push([...subjects].join());
  }
  return all;
}

const DOWN: Run = { seconds: 10, log: 'down' };
const CRASH: Run = { seconds: 0 };
const STABLE: Run = { seconds: 700 };

it.each<[string, Run[], string[]]>([
  ['continues a delay after a crash', [DOWN, DOWN], ['', 'log']],
  ['continues a delay after a stop', [{ ...DOWN, isStopped: true }, DOWN], ['', 'log']],
  ['keeps a delay through a run without a check', [DOWN, { seconds: 2 }, DOWN], ['', '', 'log']],
  ['restarts a delay after a success', [DOWN, { seconds: 1, log: 'up' }, DOWN], ['', '', '']],
  ['forgets a subject that is no longer watched', [DOWN, STABLE, DOWN], ['', '', '']],
  [
    'reports crashes until a run is stable',
    [CRASH, CRASH, CRASH, STABLE, CRASH],
    ['', '', '', 'crashes', ''],
  ],
  [
    'does not count a stop as a crash',
    [CRASH, CRASH, { ...CRASH, isStopped: true }, CRASH],
    ['', '', '', ''],
  ],
])('%s', async (_name, runs, expected) => {
  expect(await alertsOf(runs)).toEqual(expected);
});
