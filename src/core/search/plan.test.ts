// Runs plans on a model of the index, and compares what they read with the evaluator.
import { digestOf, rowOf } from '../../../testutils/fixtures/column-rows.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { decodeHeader } from '../protocol/header.ts';
import { type LabelRule } from '../protocol/label-rules/rule.ts';
import { type ChainSelector } from '../protocol/proofs/chain-query.ts';
import { type Row } from '../../server/storage/columns/question.ts';
import { matcher } from './evaluate.ts';
import { SearchedEvent } from './event.ts';
import { parseQuery } from './parse.ts';
import { plan, type PlanRequest, type Step } from './plan.ts';
import { rulesAt, type RuleHistory } from './rule-history.ts';

const USER: LabelRule = { name: 'user', pointer: '/user', type: 'value' };
const DATE: LabelRule = { name: 'date', pointer: '/time', type: 'date' };
const PAYLOADS = [
  '{"user":"ann","time":"2026-03-05T10:00:00Z"}',
  '{"user":"bob","time":"2026-03-05 10:00:00"}',
  '{"user":"bob","time":"2026-01-05T10:00:00Z"}',
  '{"user":"eve","time":"2026-01-05T10:00:00Z"}',
  '{"login":"ann"}',
  // Rules cannot index text, or so many values.
  '2026-03-05T10:00:00Z user=ann',
  JSON.stringify({ user: [...Array(20).keys(), 'ann'] }),
];
const QUERIES = [
  '',
  'user:ann',
  'user=ann OR user=bob',
  'user=ann OR eve',
  'user=ann label:user:ann',
  '-user=ann',
];
const SINCE = Date.UTC(2026, 2, 1);
const MIDDLE = 10;
const LAST = 20;

const HISTORIES: Record<string, RuleHistory> = {
  'never change': [{ version: -1, rules: [USER, DATE] }],
  'are set midway': [{ version: MIDDLE, rules: [USER, DATE] }],
  'are replaced midway': [
    { version: -1, rules: [USER, DATE] },
    { version: MIDDLE, rules: [{ ...USER, pointer: '/login' }] },
  ],
};

const isIn = ({ labels }: Row, { label }: ChainSelector) => label === undefined || labels.includes(label);

function reads({ interval, chains }: Step, row: Row): boolean {
  const { from, to, since = -Infinity, until = Infinity } = interval;
  const isInInterval = row.version >= from && row.version <= to && row.time >= since && row.time <= until;
  return isInInterval && chains.some((chain) => isIn(row, chain));
}

function logOf(history: RuleHistory) {
  const versions = [...Array(LAST + 1).keys()].filter((version) => version !== MIDDLE);
  return versions.map((version) => {
    const rules = rulesAt(history, version);
    const row = rowOf(version, PAYLOADS[version % PAYLOADS.length]!, { rules });
    const data = { ...row, kind: KIND.client, decodedHeader: decodeHeader(row.header) };
    return { ...row, event: new SearchedEvent(data, { rules, current: rulesAt(history, LAST), digestOf }) };
  });
}

it.each(Object.entries(HISTORIES))('reads each possible match exactly once if the rules %s', (_, history) => {
  const log = logOf(history);
  const length = (chain: ChainSelector) => log.filter((row) => isIn(row, chain)).length;
  const ranges = log.flatMap(({ time }) => [time - 1, time]).map((until) => ({ since: SINCE, until }));
  for (const text of QUERIES)
    for (const bounds of [{}, ...ranges]) {
      const request: PlanRequest = { query: parseQuery(text), bounds, time: 'event' };
      const { steps } = plan(request, { history, last: LAST, scope: {}, system: [], length });
      const truthOf = matcher(request);
      const possible = log.filter(({ event }) => truthOf(event) !== false);
      const read = steps.flatMap((step) => possible.filter((row) => reads(step, row)));
      const describeRows = (rows: readonly Row[]) => ({
        text,
        bounds,
        versions: rows.map(({ version }) => version),
      });
      expect(describeRows(read)).toEqual(describeRows(possible));
    }
});
