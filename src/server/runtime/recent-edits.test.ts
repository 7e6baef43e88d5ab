import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { silent } from '../../../testutils/fixtures/silent-logger.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { damageWarnings, watchHealth } from './health.ts';
import { EDITS_FILE, openRecentEdits } from './recent-edits.ts';

const MINUTE = 60_000;
const DECAYED = { name: '0.payloads', kind: 'payloads', first: 0, end: 1 } as const;
const EDITED = { ...DECAYED, tampering: 'edited' } as const;

/** One run of a node. Each has a monotonic clock of its own. */
async function run(path: string | undefined, start = 0) {
  const clock = { time: start };
  const edits = await openRecentEdits(path, { monotonic: () => clock.time, logger: silent });
  const health = watchHealth({ onDamage: edits.note });
  const messages = () => damageWarnings(health.status().damage, edits.list()).map(({ message }) => message);
  return { clock, edits, health, messages };
}

const repaired = (minutes: number) =>
  `someone has edited 0.payloads; the repair is done, and this report ends in ${minutes} min`;

it('reports an edit until an hour after its repair, however long that takes, and stays ready', async () => {
  const { clock, health, messages } = await run(undefined);
  health.reportDamage(DECAYED);
  health.reportDamage(EDITED);
  clock.time += 90 * MINUTE;
  expect(messages()).toEqual(['someone has edited 0.payloads']);
  health.clearDamage(DECAYED);
  clock.time += 60 * MINUTE - 1;
  expect([messages(), health.status().isReady]).toEqual([[repaired(1)], true]);
  clock.time += 1;
  expect(messages()).toEqual([]);
});

it('forgets decay at its repair, and reports an edit and a deletion once each', async () => {
  const { health, edits } = await run(undefined);
  health.reportDamage(DECAYED);
  health.clearDamage(DECAYED);
  expect(edits.list()).toEqual([]);
  health.reportDamage(EDITED);
  health.reportDamage({ ...DECAYED, name: '1.payloads', tampering: 'deleted' });
  health.clearDamage(EDITED);
  const codes = damageWarnings(health.status().damage, edits.list()).map(({ code }) => code);
  expect(codes).toEqual(['data-edited', 'data-deleted']);
});

it('continues the hour after a crash and after a stop, and then removes its file', () =>
  withTempDir(async (directory) => {
    const path = join(directory, EDITS_FILE);
    const crashed = await run(path, 500 * MINUTE);
    crashed.edits.note(EDITED);
    await until('the finding is saved', () => existsSync(path));
    await crashed.edits.save();
    for (const minutes of [60, 35, 10]) {
      const { clock, edits, messages } = await run(path);
      const task = edits.start();
      await edits.save();
      const found = messages();
      clock.time += 25 * MINUTE;
      await task.close();
      expect(found).toEqual([repaired(minutes)]);
    }
    expect([existsSync(path), (await run(path)).messages()]).toEqual([false, []]);
  }));

it.each(['', '[{"name":"a","tampering":"edi', '[{"name":"a","tampering":"edited","remainingMs":1e15}]'])(
  'alleges nothing because of the damaged file %j',
  (content) =>
    withTempDir(async (directory) => {
      writeFileSync(join(directory, EDITS_FILE), content);
      expect((await run(join(directory, EDITS_FILE))).messages()).toEqual([]);
    }),
);

it('keeps reporting while the file cannot be written, and saves it later', () =>
  withTempDir(async (directory) => {
    const path = join(directory, 'later', EDITS_FILE);
    const { edits, messages } = await run(path);
    edits.note(EDITED);
    await edits.save();
    expect(messages()).toEqual([repaired(60)]);
    mkdirSync(join(directory, 'later'));
    await edits.save();
    expect((await run(path)).messages()).toEqual([repaired(60)]);
  }));
