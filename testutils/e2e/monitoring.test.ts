// Requires test cases for every alert rule. monitoring.release.test.ts runs them with promtool.
import { cases, healthy } from './harness/alert-cases.ts';
import { readRules } from './harness/monitoring.ts';

const rules = readRules();

it('every alert has a case in which it fires', () => {
  expect(new Set(cases.map(([alert]) => alert))).toEqual(new Set(['', ...rules.map(({ alert }) => alert)]));
});

it('every alert has healthy series, so that it is not silent for lack of data', () => {
  const known = new Set(Object.keys(healthy).map((series) => series.split('{')[0]));
  const used = rules.flatMap(({ expr }) => expr.match(/\b(?:qed|process|nodejs)_\w+/g) ?? []);
  expect(used.filter((name) => !known.has(name))).toEqual([]);
});
