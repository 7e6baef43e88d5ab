import { Readable } from 'node:stream';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { QedError } from '../../core/base/errors.ts';
import { EMPTY_TALLY } from '../../core/search/notes/note.ts';
import { type ClientVerdict } from '../../core/verify/checks.ts';
import { withCaveats, type Caveat } from '../../core/verify/caveats.ts';
import { type Client } from '../../client/client.ts';
import { plainVerdict } from './plain-verdict.ts';
import { parseView } from './query.ts';
import { addPage, hasOlder, pageRequest, readPage, type Results, type Step } from './results.ts';
import { LOG_EMPTY, summarize } from './summary.ts';
import { type SearchStatus } from '../../client/search/api.ts';
import { describeCaveat } from '../../client/display/describe-caveat.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { countTimes } from './histogram/buckets.ts';
import { seedList } from '../../../testutils/fixtures/seeds.ts';

const ALL_EVENTS = parseView(new URLSearchParams()).query;

const LIMITS = {
  recent: Infinity,
  unaskedBytes: 0,
  checkBytes: 0,
  wholeBytes: 0,
  eventBytes: 1,
  first: 0,
  step: 12,
  page: 4,
  pageBytes: 60,
  rows: 10,
  bytes: 150,
};
const VERIFIED: ClientVerdict = { status: 'verified', checks: [], notChecked: [] };
const WITHHELD: ClientVerdict = {
  status: 'incomplete',
  checks: [{ name: 'payloads', status: 'incomplete', code: 'payload-withheld', message: '' }],
  notChecked: [],
};

const eventAt = (i: number, bytes = 1) =>
  ({ version: 2 * i, searchTime: 1_000 * i, payload: new Uint8Array(bytes) }) as Match;
const logOf = (length: number) => Array.from({ length }, (_, i) => eventAt(i));

/** Simulates one step on a log whose even versions match. */
function load(
  log: readonly Match[],
  before: Results | undefined,
  step: Step,
  { unknown = 0, verdict = VERIFIED } = {},
): Results {
  const { options } = pageRequest(ALL_EVENTS, before, step, LIMITS);
  const { from = 0, to = 2 * log.length - 1, order, limit, budget = Infinity } = options;
  const found: Match[] = [];
  let read = 0;
  for (; read <= to - from && read < budget && found.length !== limit; read++) {
    const match = log[(order === 'asc' ? from + read : to - read) / 2];
    if (match) found.push(match);
  }
  const [searched, rest] =
    order === 'asc'
      ? [
          { from, to: from + read - 1 },
          { from: from + read, to },
        ]
      : [
          { from: to - read + 1, to },
          { from, to: to - read },
        ];
  const next = rest.from <= rest.to ? rest : undefined;
  const notes: Partial<SearchStatus> = { tally: EMPTY_TALLY, rules: [] };
  const status = { ...notes, matches: found.length, unknown, read, searched, next, verdict } as SearchStatus;
  const times = countTimes(found.map(({ searchTime }) => searchTime));
  return addPage(
    before,
    { events: limit === undefined ? [] : found, times, status, bytes: read },
    step,
    5_000,
    LIMITS,
  );
}

it.each(seedList(2))('holds a bounded window without gaps while the log grows (seed %i)', (seed) => {
  const random = seededRandom(seed);
  const log = logOf(100);
  let results = load(log, undefined, 'scan');
  for (let step = 0; step < 500; step++) {
    if (random.chance(0.1))
      for (let i = random.below(9); i > 0; i--) log.push(eventAt(log.length, random.below(40)));
    if (results.scan.next && random.chance(0.1)) results = load(log, results, 'scan');
    else if (random.chance(0.1)) results = load(log, results, 'live');
    else if (Math.floor(step / 50) % 2 === 1) {
      if (results.skipped > 0) results = load(log, results, 'newer');
    } else if (hasOlder(results)) results = load(log, results, 'older');
    const { rows, skipped, count, from, to, times } = results;
    const known = log
      .map(({ version }) => version)
      .filter((version) => version >= from && version <= to)
      .reverse();
    expect(rows.map(({ version }) => version)).toEqual(known.slice(skipped, skipped + rows.length));
    expect(rows.length).toBeLessThanOrEqual(LIMITS.rows);
    expect(rows.reduce((sum, { payload }) => sum + payload!.length, 0)).toBeLessThanOrEqual(LIMITS.bytes);
    expect([count, times.buckets.reduce((sum, bucket) => sum + bucket.count, 0)]).toEqual([
      known.length,
      known.length,
    ]);
    expect(hasOlder(results)).toBe(rows.at(-1)!.version !== known.at(-1));
  }
  expect(results.from).toBe(0);
});

it('stays incomplete after the page that caused it is evicted', () => {
  const log = logOf(40);
  let results = load(log, undefined, 'scan', { verdict: WITHHELD });
  while (results.scan.next) results = load(log, results, 'scan');
  while (hasOlder(results)) results = load(log, results, 'older');
  expect(results.skipped).toBe(30);
  expect(summarize(ALL_EVENTS, results, undefined, true, 0)).toMatchObject({
    status: 'incomplete',
    text: 'the log withheld payloads',
  });
});

it('claims only what is proven', () => {
  const query = { ...ALL_EVENTS, text: 'a b', until: 5_000 };
  const results = load(logOf(20), load(logOf(20), undefined, 'scan', { unknown: 2 }), 'scan');
  expect(summarize(query, results, undefined, true, 0)).toEqual({
    status: 'partial',
    title: 'At least 10 events for a b',
    text: 'the newest 4 verified, none missing in all tenants from version 20 up to 00:00:05 UTC, range by event time, 2 events with erased, expired or unavailable data could not be searched',
  });
  expect(plainVerdict('partial', results, undefined, false)).toMatchObject({
    answer: 'At least 10 events',
    badge: 'Partly verified',
    unchecked: 'These events are authentic. The rest have not been checked yet.',
    caveats: ['2 events could not be searched, because their details are erased, expired or unavailable.'],
  });
  expect(plainVerdict('partial', results, undefined, true).caveats).toHaveLength(1);
  expect(summarize(query, results, new QedError('unreachable', ''), true, 0).status).toBe('incomplete');
  expect(summarize(query, results, new QedError('log-invalid', ''), true, 0).status).toBe('failed');
  expect(summarize(query, undefined, undefined, true, 0).status).toBe('pending');
});

it.each([0, 1, 2])('says that the totals rely on the index if step %i did', (indexed) => {
  const log = logOf(40);
  let results: Results | undefined;
  for (const step of [0, 1, 2]) {
    const verdict: ClientVerdict =
      step === indexed ? { ...VERIFIED, reliesOnIndex: 'completeness' } : VERIFIED;
    results = load(log, results, 'scan', { verdict });
  }
  expect(summarize(ALL_EVENTS, results, undefined, true, 0).text).toMatch(/relies on the log's index$/);
});

it.each(['verified', 'partial', 'incomplete'] as const)(
  'keeps the caveats of a verified and a %s step, in either order',
  (status) => {
    const steps: ClientVerdict[] = [
      { ...VERIFIED, notChecked: ['holds-and-extensions'] },
      { ...VERIFIED, status, reliesOnIndex: 'completeness', notChecked: ['log-index'] },
    ];
    for (const order of [steps, steps.toReversed()]) {
      let results: Results | undefined;
      for (const verdict of order)
        results = load(logOf(40), results, results ? 'older' : 'scan', { verdict });
      expect(results!.verdict).toMatchObject({ status, reliesOnIndex: 'completeness' });
      expect(results!.verdict.notChecked.toSorted()).toEqual(['holds-and-extensions', 'log-index']);
    }
  },
);

it.each(['asc', 'desc'] as const)(
  'keeps the first rows by time (%s) across the steps of a scan',
  async (sort) => {
    const log = logOf(40).map((event, i) => ({ ...event, searchTime: 1_000 * ((7 * i) % 40) }));
    let results: Results | undefined;
    for (const [step, part] of [
      ['scan', log.slice(15, 30)],
      ['scan', log.slice(0, 15)],
      ['live', log.slice(30)],
    ] as const) {
      const status = { ...load(log, undefined, 'scan').scan, matches: part.length };
      const client = { search: () => Object.assign(Readable.from(part), { status }) } as unknown as Client;
      const page = await readPage(
        client,
        pageRequest({ ...ALL_EVENTS, sort }, results, step, LIMITS),
        {},
        { bytes: 0 },
      );
      results = addPage(results, page, step, 0, LIMITS);
      expect(hasOlder(results)).toBe(false);
    }
    const seconds = results!.rows.map(({ searchTime }) => searchTime / 1_000);
    expect([results!.count, seconds]).toEqual([40, sort === 'asc' ? [0, 1, 2, 3] : [39, 38, 37, 36]]);
  },
);

it('keeps saying that an earlier page was not checked for holds', () => {
  const log = logOf(100);
  const verdict = withCaveats(VERIFIED, ['holds-and-extensions']);
  expect(load(log, load(log, undefined, 'scan', { verdict }), 'older').verdict).toEqual(verdict);
});

it.each([
  ['pending', 'Not checked'],
  ['partial', 'Partly verified'],
  ['incomplete', 'Could not verify'],
  ['failed', 'Failed'],
] as const)('gives the status %s a badge of its own', (status, badge) => {
  expect(plainVerdict(status, undefined, undefined, false).badge).toBe(badge);
});

it('shows an empty log as a partial result', () => {
  const { status } = summarize(ALL_EVENTS, undefined, LOG_EMPTY, true, 0);
  expect(plainVerdict(status, undefined, LOG_EMPTY, false)).toMatchObject({
    answer: '0 events',
    badge: 'Partly verified',
  });
});

it("says why an object's history may lack events, and does not call it verified", () => {
  const message = 'events may be missing, such as bulk actions; the full audit trail has them';
  const checks = [{ name: 'completeness', status: 'partial', message }] as const;
  const results = load(logOf(2), undefined, 'scan', { verdict: { ...VERIFIED, status: 'partial', checks } });
  const summary = summarize(ALL_EVENTS, results, undefined, true, 0);
  expect(summary).toEqual({ status: 'partial', title: '2 events', text: message });
  expect(plainVerdict(summary.status, results, undefined, false)).toMatchObject({
    badge: 'Partly verified',
    caveats: ['Events may be missing, such as bulk actions; the full audit trail has them.'],
    // The node's refusal does not prove that there are such events.
    explanation: expect.arrayContaining([expect.stringContaining('may have other events')]) as unknown,
  });
});

it.each<Caveat>([{ code: 'events-before-rule', rule: 'id' }, 'holds-and-extensions'])(
  'explains a verified history with its limit: %j',
  (limit) => {
    const verdict = withCaveats(VERIFIED, ['witness-quorum', 'freshness', limit]);
    const results = load(logOf(2), undefined, 'scan', { verdict });
    expect(plainVerdict('verified', results, undefined, false).explanation).toContain(
      `Not checked: ${describeCaveat(limit)}.`,
    );
  },
);
