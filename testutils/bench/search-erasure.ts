// The part of the search benchmark that compares the bytes of an erasure with those of one search.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type Processes } from '../e2e/harness/processes.ts';
import { sendAll, withByteCount } from './load.ts';
import { report } from './machine.ts';
import { startNode, untilBuilt } from './search-nodes.ts';
import { settings } from './search-settings.ts';
import { BULK_CONNECTIONS, BULK_EVENTS, qedPost, type Qed } from './servers.ts';
import { nextEvents, textOf } from './workload.ts';

const TENANTS = 50;
/** The number of events of each person who is erased. */
const PERSON_EVENTS = 10;
const PEOPLE = ['ann.lee@example.com', 'bob.roy@example.com'] as const;

/** The audit workload, with the events of each person spread over the log. */
function* requests(): Generator<Buffer> {
  const every = Math.floor(settings.events / PERSON_EVENTS);
  for (let first = 0; first < settings.events; first += BULK_EVENTS) {
    const events = nextEvents(Math.min(BULK_EVENTS, settings.events - first)).map((event, i) => {
      const person = PEOPLE[(first + i) % every];
      const text = person ? textOf(event).replace(/member\d+@example\.com/, person) : textOf(event);
      return { event: text, tenant: `org_${(first + i) % TENANTS}` };
    });
    yield qedPost('/events/bulk', JSON.stringify({ events }));
  }
}

/** Runs a command through a proxy, and returns the megabytes that the node has sent. */
async function megabytesOf(qed: Qed, args: readonly string[], expected: RegExp): Promise<number> {
  const { bytes } = await withByteCount(qed.url, async (url) => {
    const command = qed.run([...args, '-e', url, '--trust', qed.vkey]);
    assert.equal(await command.ended, 0, command.output());
    assert.match(command.stdout(), expected);
  });
  return bytes / 1e6;
}

export async function compareErasures(processes: Processes, directory: string): Promise<void> {
  for (const build of [undefined, ...(settings.baseline === undefined ? [] : [settings.baseline])]) {
    const name = build === undefined ? 'current' : 'baseline';
    const qed = await startNode(processes, join(directory, `erasure-${name}`), build ? { build } : {});
    await sendAll(qed, BULK_CONNECTIONS, requests());
    await untilBuilt(qed);
    const count = ['search', PEOPLE[0], '--count', '--no-discover'];
    const searched = await megabytesOf(qed, count, new RegExp(`^${PERSON_EVENTS}\\b`));
    console.log(`  ${name}: a complete search reads ${searched.toFixed(1)} MB`);
    const modes = [
      { person: PEOPLE[0], flags: [], shareMax: 1.5 },
      ...(build === undefined ? [{ person: PEOPLE[1], flags: ['--quick'], shareMax: 0.1 }] : []),
    ];
    for (const { person, flags, shareMax } of modes) {
      const save = ['--save', join(directory, `erasure-${name}${flags.join('')}.json`)];
      const erase = ['erase', '--query', person, '--reason', 'case A', '--yes', ...save, ...flags];
      const erased = await megabytesOf(qed, erase, new RegExp(`^Erased ${PERSON_EVENTS} payloads`));
      report(
        `  ${name}: ${['erase --save', ...flags].join(' ')} reads ${erased.toFixed(2)} MB, ${(erased / searched).toFixed(3)} ×`,
        `at most ${shareMax}`,
        erased <= shareMax * searched,
      );
    }
    await qed.stop('SIGTERM');
  }
}
