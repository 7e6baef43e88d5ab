// Either party to a dispute can lie. A customer who chooses and edits exports must not accuse an
// honest log, and an operator who has removed an event must not pass, whatever it hands out.
import { hasPassed } from '../../src/core/base/verdict.ts';
import { decodeUtf8, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { type ExportComparison } from '../../src/core/verify/saved/exports/compare.ts';
import { describeComparison } from '../../src/web/verifier/comparison/describe.ts';
import { seededRandom, testSeed, type Random } from '../fixtures/random.ts';
import {
  compareTexts,
  labelExport,
  matchesExport,
  rangeExport,
  trustAfter,
  type ExportQuery,
} from '../fixtures/reference-export.ts';
import { joinLines, parseLines } from '../fixtures/saved-proof.ts';
import { seedList } from '../fixtures/seeds.ts';
import { ReferenceLog, START, tenantKey, type ReferenceEvent } from '../reference/log.ts';
import { documentEdits } from './edits.ts';

const TENANTS = ['acme', 'acme', 'acme', 'globex', undefined];
const DAYS = ['date:2020-03-01', 'date:2020-03-02', 'date:2020-03-03'];
const FILTERS = [[], [], [['a']], [['b']], [['a', 'b']], [['a'], ['b']], [['unused']], [['qed:erasure']]];
const PERIODS = [[DAYS.slice(0, 1)], [DAYS.slice(1)], [['a'], DAYS.slice(0, 2)]];

/** Payloads repeat, and the day of an event has nothing to do with when it is logged. */
function randomEvent(random: Random): ReferenceEvent {
  const stored = random.chance(0.9);
  return {
    payload: `event ${random.below(4)}`,
    stored,
    tenant: random.pick(TENANTS),
    labels: ['a', 'b'].filter(() => random.chance(0.5)),
    derived: random.chance(0.8) ? [random.pick(DAYS)] : [],
    lifetime: stored && random.chance(0.3) ? 60_000 : 0,
  };
}

type Step = (log: ReferenceLog) => void;

function randomStep(random: Random, { rows, entries }: ReferenceLog): Step {
  const version = random.below(rows.length);
  const row = rows[version];
  if (row?.lifetime) return (log) => void (log.rows[version]!.isDeleted = true);
  if (row && entries[version]!.kind === 0 && random.chance(0.3))
    return (log) => log.erase(version, row.tenant);
  const events = Array.from({ length: 1 + random.below(3) }, () => randomEvent(random));
  return (log) => void log.append(events);
}

function randomQuery(random: Random, size: number): ExportQuery {
  const from = random.below(size);
  const to = from + random.below(size);
  const since = START + 1000 * from;
  const until = START + 1000 * to;
  return {
    tenant: random.pick(TENANTS),
    clauses: random.pick([...FILTERS, ...PERIODS]),
    order: random.pick(['asc', 'desc'] as const),
    limit: random.pick([Infinity, Infinity, random.below(5)]),
    pageSize: 1 + random.below(4),
    ...random.pick([{}, {}, { from }, { to }, { from, to }, { since }, { until }, { since, until }]),
  };
}

function randomExport(random: Random, log: ReferenceLog): string {
  if (random.chance(0.8)) return labelExport(log, randomQuery(random, log.rows.length));
  const versions = [...log.rows.keys()].filter(() => random.chance(0.5));
  return random.chance(0.5) ? matchesExport(log, versions) : rangeExport(log, versions[0], versions.at(-1));
}

/** Widens, narrows or redirects the request, drops lines, or both. */
function randomEdit(random: Random, text: string): string {
  const [header, ...lines] = parseLines(text) as [{ request: object }, ...object[]];
  const change = random.pick([
    {},
    { from: null, since: null },
    { to: null, until: null },
    { from: random.below(12) },
    { to: random.below(40) },
    { since: START + 1000 * random.below(12) },
    { until: START + 1000 * random.below(40) },
    { limit: random.pick([null, random.below(5)]) },
    { order: random.pick(['asc', 'desc']) },
    { labels: random.pick([...FILTERS, ...PERIODS]) },
    { tenant: random.pick([null, { name: 'acme', key: tenantKey(random.pick(['acme', 'invented'])) }]) },
  ]);
  const at = random.below(lines.length);
  const kept = random.pick([lines, lines, lines.slice(0, at + 1), lines.toSpliced(at, 1)]);
  return joinLines([{ ...header, request: { ...header.request, ...change } }, ...kept]);
}

/** The exports of an honest log, which may change its key, revoke it, and declare a loss. */
function honestExports(random: Random) {
  let log = new ReferenceLog();
  let trust = log.signer.vkey;
  let hasLost = false;
  const steps: Step[] = [(one) => void one.append([{ payload: 'first', tenant: 'acme' }])];
  const vkeys = [trust];
  const exports: string[] = [];
  const wholeTrails: string[] = [];
  steps[0]!(log);
  for (let round = 0; round < 4; round++) {
    if (round > 0 && random.chance(0.3)) {
      if (random.chance(0.4)) hasLost = steps.splice(-2).length > 0;
      log = new ReferenceLog(`example.org/log/${round}`, round + 1);
      for (const step of steps) step(log);
      trust = trustAfter(trust, log, log.rows.length, random.chance(0.5));
      vkeys.push(log.signer.vkey);
    }
    for (let left = 3; left > 0; left--) {
      steps.push(randomStep(random, log));
      steps.at(-1)!(log);
    }
    wholeTrails.push(labelExport(log, { tenant: 'acme', pageSize: 3 }));
    exports.push(wholeTrails.at(-1)!, ...Array.from({ length: 4 }, () => randomExport(random, log)));
  }
  return { exports, wholeTrails, trust, vkeys, hasLost };
}

/** A file can fail by itself. Nothing else may. */
function expectNoAccusation(comparison: ExportComparison): void {
  const { isProof, differences, status, rejected } = comparison;
  expect(isProof).toBe(false);
  expect(differences.filter(({ kind }) => ['removed', 'replaced', 'inserted'].includes(kind))).toEqual([]);
  expect(status === 'failed').toBe(rejected.some(({ check }) => check.status === 'failed'));
  expect(rejected.filter(({ check }) => check.code === 'bug')).toEqual([]);
  expect(describeComparison(comparison).paragraphs.join()).not.toContain('contradict');
}

it.each(seedList(8, testSeed()))('accuses no honest log, seed %d', async (seed) => {
  const random = seededRandom(seed);
  const { exports, wholeTrails, trust, vkeys, hasLost } = honestExports(random);
  for (const trusts of [[trust], vkeys]) {
    const genuine = await compareTexts(exports, trusts);
    expect(genuine.rejected).toEqual([]);
    expectNoAccusation(genuine);
    expectNoAccusation(await compareTexts(wholeTrails.toReversed(), trusts));
    if (!hasLost) expect((await compareTexts(wholeTrails, trusts)).status).toMatch(/verified|partial/);
  }
  const edited = Array.from({ length: 100 }, () => randomEdit(random, random.pick(exports)));
  const distinct = [...new Set([...exports, ...edited])];
  // One comparison has every pair of these files.
  const comparison = await compareTexts(distinct, vkeys);
  expect(comparison.files.length).toBeGreaterThan(new Set(exports).size);
  expectNoAccusation(comparison);
});

it.each(seedList(4, testSeed()))('passes no later export without the event, seed %d', async (seed) => {
  const random = seededRandom(seed);
  const events = Array.from({ length: 6 }, () => randomEvent(random));
  const original = new ReferenceLog();
  for (const event of events.toSpliced(random.below(7), 0, { payload: 'theft', tenant: 'acme' }))
    original.append([event]);
  const kept = labelExport(original, { tenant: 'acme' });
  for (const rebuilt of [new ReferenceLog(), new ReferenceLog('example.org/log/2', 2)]) {
    for (const event of events.slice(0, 3 + random.below(4))) rebuilt.append([event]);
    for (let left = 24; left > 0; left--) {
      // The first half of the exports is dated before the kept one.
      if (left === 12) rebuilt.append([randomEvent(random)], { time: START + 60_000 });
      const text = randomExport(random, rebuilt);
      const offered = random.chance(0.3) ? randomEdit(random, text) : text;
      const result = await compareTexts([kept, offered], [original.signer.vkey, rebuilt.signer.vkey]);
      expect(hasPassed(result.status)).toBe(false);
      const listed = result.differences.flatMap((one) => one.events.map(({ event }) => event.text));
      if (result.rejected.length === 0) expect(listed).toContain('theft');
    }
  }
});

it('accuses no honest log after an edit of any field of an export', async () => {
  const log = new ReferenceLog();
  log.append(['login', 'theft'].map((payload) => ({ payload, tenant: 'acme' })));
  const older = labelExport(log, { tenant: 'acme' });
  log.erase(0, 'acme');
  const edited = encodeUtf8(labelExport(log, { tenant: 'acme' }));
  log.append([{ payload: 'logout', tenant: 'acme' }]);
  const newer = rangeExport(log);
  const texts = documentEdits(edited).map(({ apply }) => decodeUtf8(apply(edited)) ?? '');
  expect(texts.length).toBeGreaterThan(100);
  while (texts.length > 0)
    expectNoAccusation(await compareTexts([older, ...texts.splice(0, 50), newer], [log.signer.vkey]));
});
