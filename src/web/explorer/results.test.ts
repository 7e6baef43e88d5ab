import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { QedError } from '../../base/errors.ts';
import { type ClientVerdict } from '../../verify/checks.ts';
import { type LoggedEvent } from '../../verify/logged-event.ts';
import { ALL_EVENTS } from './query.ts';
import { addPage, pageOptions, type Direction, type Results } from './results.ts';
import { summarize } from './summary.ts';

const LIMITS = { firstPage: 3, page: 4, pageBytes: 60, rows: 10, bytes: 150 };
const VERIFIED: ClientVerdict = { status: 'verified', checks: [], notChecked: [] };
const WITHHELD: ClientVerdict = {
  status: 'incomplete',
  checks: [{ name: 'payloads', status: 'incomplete', code: 'payload-withheld', message: '' }],
  notChecked: [],
};

const eventAt = (i: number, bytes = 1) =>
  ({ version: 2 * i, time: 1_000 * i, event: new Uint8Array(bytes) }) as LoggedEvent;
const logOf = (length: number) => Array.from({ length }, (_, i) => eventAt(i));

/** Without `isCounted`, the count is known only after a full scan, as for several labels. */
function load(
  log: readonly LoggedEvent[],
  before: Results | undefined,
  direction: Direction,
  { isCounted = true, verdict = VERIFIED } = {},
): Results {
  const options = pageOptions(ALL_EVENTS, before?.rows ?? [], direction, LIMITS);
  const { since = 0, until = Infinity, order, limit = 0 } = options;
  const matches = log.filter(({ version }) => version >= Number(since) && version <= Number(until));
  const events = (order === 'asc' ? matches : matches.reverse()).slice(0, limit);
  const count = isCounted || matches.length < limit ? matches.length : undefined;
  return addPage(before, { events, count, verdict, headTime: log.at(-1)?.time ?? 0 }, direction, LIMITS);
}

it.each([1, 2])('holds a bounded window without gaps while the log grows (seed %i)', (seed) => {
  const random = seededRandom(seed);
  const log = logOf(random.below(40));
  const isCounted = seed % 2 === 0;
  let results = load(log, undefined, 'older', { isCounted });
  let newest = log.length;
  for (let step = 0; step < 500; step++) {
    if (random.chance(0.1))
      for (let i = random.below(9); i > 0; i--) log.push(eventAt(log.length, random.below(40)));
    const direction = random.chance(Math.floor(step / 50) % 2 === 0 ? 0.8 : 0.2) ? 'older' : 'newer';
    results = load(log, results, direction, { isCounted });
    const { rows, skipped, count, hasOlder, upTo } = results;
    if (rows.length === 0) continue;
    newest = Math.max(newest, rows[0]!.version / 2 + 1);
    const known = log.slice(0, newest).reverse();
    expect(rows.map(({ version }) => version)).toEqual(
      known.slice(skipped, skipped + rows.length).map(({ version }) => version),
    );
    expect(rows.length).toBeLessThanOrEqual(LIMITS.rows);
    expect(rows.reduce((sum, { event }) => sum + event!.length, 0)).toBeLessThanOrEqual(LIMITS.bytes);
    if (isCounted || count !== undefined) expect(count).toBe(newest);
    if (!hasOlder) expect(rows.at(-1)!.version).toBe(0);
    expect(upTo).toBeLessThan(log[newest]?.time ?? Infinity);
  }
});

it('stays incomplete after the page that caused it is evicted', () => {
  const log = logOf(40);
  let results = load(log, undefined, 'older', { verdict: WITHHELD });
  while (results.hasOlder) results = load(log, results, 'older');
  expect(results.skipped).toBe(30);
  expect(summarize(ALL_EVENTS, results, undefined, true, 0)).toMatchObject({
    status: 'incomplete',
    text: 'the log withheld payloads',
  });
});

it('still reports unsearched events after a page whose interval has none', () => {
  const first = load(logOf(9), undefined, 'older', { verdict: { ...VERIFIED, unparsed: 2 } });
  for (const direction of ['older', 'newer'] as const) {
    const { text } = summarize(ALL_EVENTS, load(logOf(9), first, direction), undefined, true, 0);
    expect(text).toContain('2 non-JSON events not searched');
  }
});

it('claims only what is proven', () => {
  const query = { ...ALL_EVENTS, clauses: [['a'], ['b']], until: 5_000 };
  const results = load(logOf(9), undefined, 'older', {
    isCounted: false,
    verdict: { ...VERIFIED, unparsed: 2 },
  });
  expect(summarize(query, results, undefined, true, 0)).toEqual({
    status: 'verified',
    title: 'At least 3 events for a and b',
    text: 'the newest 3 verified, none missing up to 00:00:05 UTC, at least 2 non-JSON events not searched',
  });
  expect(summarize(query, results, new QedError('unreachable', ''), true, 0).status).toBe('incomplete');
  expect(summarize(query, results, new QedError('log-invalid', ''), true, 0).status).toBe('failed');
  expect(summarize(query, undefined, undefined, true, 0).status).toBe('pending');
});
