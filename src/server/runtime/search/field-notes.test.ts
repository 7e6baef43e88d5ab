import { once } from 'node:events';
import { parseQuery } from '../../../core/search/parse.ts';
import { FieldNotes } from './field-notes.ts';
import { type SearchRun, type StepResult } from './run.ts';

beforeEach(() => jest.useFakeTimers());
afterEach(() => jest.useRealTimers());

/** A search that never gets a turn to read its scope again for a note. */
function endlessRun(query: string, versions = 1_000_000): SearchRun {
  const cancelled = new AbortController().signal;
  const schedule: SearchRun['schedule'] = async (read, { signal }) => {
    if (signal && signal !== cancelled) await once(signal, 'abort');
    signal?.throwIfAborted();
    return read();
  };
  const question = { query: parseQuery(query), range: { bounds: {} }, scope: { first: 0, end: versions } };
  return { question, schedule, cancelled, deadline: cancelled } as SearchRun;
}

it.each([
  { searchMs: 5, hasMatches: true, delayMs: 25 },
  { searchMs: 200, hasMatches: true, delayMs: 100 },
  { searchMs: 5_000, hasMatches: true, delayMs: 250 },
  { searchMs: 5, hasMatches: false, delayMs: 250 },
])('looks for other spellings of a number only briefly: %j', async ({ searchMs, hasMatches, delayMs }) => {
  const fields = new FieldNotes(endlessRun('status=200'));
  jest.advanceTimersByTime(searchMs);
  fields.observe({ answers: [{ foundFields: ['status'] }] } as unknown as StepResult);
  const start = performance.now();
  const notes = fields.notes(hasMatches, true);
  await jest.runAllTimersAsync();
  expect([await notes, performance.now() - start]).toEqual([[], delayMs]);
});

it.each([
  ['a missing field', 'user=ann'],
  ['other spellings', 'status=200'],
])('waits for a busy node to look for %s in a small scope', async (_name, query) => {
  const fields = new FieldNotes(endlessRun(query, 3_000));
  fields.observe({ answers: [{ foundFields: ['status'] }] } as unknown as StepResult);
  const start = performance.now();
  const notes = fields.notes(true, true);
  await jest.runAllTimersAsync();
  await notes;
  expect(performance.now() - start).toBe(2_500);
});
