// The parts of the search benchmark in which the node does nothing else.
import assert from 'node:assert/strict';
import { PRESETS } from '../../src/server/administration/label-rules/presets.ts';
import { type Processes } from '../e2e/harness/processes.ts';
import { sendAll } from './load.ts';
import { report } from './machine.ts';
import { textLines, trailLines, trailQuestions, type Question } from './search-events.ts';
import { loadedLog, SEGMENT_EVENTS, timeEach, trailLog, untilBuilt, withCopy } from './search-nodes.ts';
import { settings } from './search-settings.ts';
import { qedPost, type Qed } from './servers.ts';

/** The questions, each with the pattern of the lines that match. */
const TEXT_QUESTIONS: readonly (readonly [name: string, Question, RegExp])[] = [
  ['rare word', { q: 'quarantined' }, /quarantined/],
  ['absent word', { q: 'mimikatz', limit: '50' }, /mimikatz/],
  ['phrase', { q: '"Failed password"' }, /Failed password/],
  ['phrase, page', { q: '"Failed password"', limit: '50' }, /Failed password/],
  ['negation', { q: 'sshd -Accepted' }, /sshd.*Failed/],
  ['pair', { q: 'level=error' }, /level=error/],
  ['comparison', { q: 'duration>=900' }, /duration=9\d\d/],
  ['top ten', { by: 'user' }, /./],
  ['histogram', { q: 'nginx', buckets: '60' }, /nginx/],
];

/** Only full segments have column files. Undefined if there is none. */
async function columnBytesPerEvent(qed: Qed): Promise<number | undefined> {
  const sealed = SEGMENT_EVENTS * Math.floor((await qed.size()) / SEGMENT_EVENTS);
  if (sealed > 0) return Math.round((await qed.metric('qed_column_bytes')) / sealed);
  console.log(`  columns on disk: not measured, because they need ${SEGMENT_EVENTS} events`);
  return undefined;
}

export async function measureSize(processes: Processes, directory: string): Promise<void> {
  const bytes = await withCopy(
    processes,
    directory,
    await trailLog(processes, directory),
    columnBytesPerEvent,
  );
  if (bytes !== undefined) report(`  columns on disk: ${bytes} B per event`, 'at most 130', bytes <= 130);
}

async function setPreset(qed: Qed): Promise<void> {
  await sendAll(qed, 1, [qedPost('/rules', JSON.stringify({ rules: PRESETS.cloudtrail }))].values());
}

/** The same question by the names that the preset gives its fields. */
const byRuleNames = (question: Question): Question =>
  Object.fromEntries(
    Object.entries(question).map(([name, value]) => [
      name,
      value.replace('eventName', 'action').replace('eventSource', 'service'),
    ]),
  );

export async function comparePresets(processes: Processes, directory: string): Promise<void> {
  const rows = Object.entries(trailQuestions()).flatMap(([name, plain]) => {
    const ruled = byRuleNames(plain);
    const isSame = JSON.stringify(ruled) === JSON.stringify(plain);
    return [{ name, plain, ruled: plain }, ...(isSame ? [] : [{ name: `${name}, by rule`, plain, ruled }])];
  });
  async function timeAll(qed: Qed, form: 'plain' | 'ruled') {
    const questions = rows.map((row) => row[form]);
    // During the first pass, V8's compiler takes a quarter of the machine.
    await timeEach(qed, questions);
    return timeEach(qed, questions);
  }
  const plainLog = await trailLog(processes, directory);
  const presetLog = await loadedLog(processes, directory, {
    name: 'preset',
    lines: trailLines,
    prepare: setPreset,
  });
  // Each variant has a process of its own, so that none runs code that another has warmed up.
  const without = await withCopy(processes, directory, plainLog, (qed) => timeAll(qed, 'plain'));
  const before = await withCopy(processes, directory, presetLog, (qed) => timeAll(qed, 'ruled'));
  const after = await withCopy(processes, directory, plainLog, async (qed) => {
    await setPreset(qed);
    await untilBuilt(qed);
    return timeAll(qed, 'ruled');
  });
  for (const [i, { name }] of rows.entries()) {
    const { answer, ms } = without[i]!;
    assert.deepEqual([before[i]!.answer, after[i]!.answer], [answer, answer], `the matches of "${name}"`);
    const early = before[i]!.ms / ms;
    const late = after[i]!.ms / ms;
    report(
      `  ${name.padEnd(26)}${ms.toFixed(0).padStart(5)} ms without, ${early.toFixed(2)} × if set before, ${late.toFixed(2)} × if set after`,
      'at most 2',
      Math.max(early, late) <= 2,
    );
  }
}

export async function measureText(processes: Processes, directory: string): Promise<void> {
  const log = await loadedLog(processes, directory, { name: 'text', lines: textLines });
  const lines = textLines();
  const counts = TEXT_QUESTIONS.map(() => 0);
  let chars = 0;
  for (let left = settings.events; left > 0; left--) {
    const line = lines.next().value;
    chars += line.length;
    for (const [i, [, , pattern]] of TEXT_QUESTIONS.entries()) if (pattern.test(line)) counts[i]!++;
  }
  await withCopy(processes, directory, log, async (qed) => {
    const bytes = await columnBytesPerEvent(qed);
    if (bytes !== undefined)
      console.log(`  columns on disk: ${bytes} B per line of ${Math.round(chars / settings.events)} B`);
    for (const [i, [name, question]] of TEXT_QUESTIONS.entries()) {
      const { answer, ms } = (await timeEach(qed, [question]))[0]!;
      assert.equal(
        answer,
        Math.min(counts[i]!, Number(question['limit'] ?? Infinity)),
        `the matches of "${name}"`,
      );
      console.log(`  ${name.padEnd(16)}${ms.toFixed(0).padStart(6)} ms, ${answer} matches`);
    }
  });
}
