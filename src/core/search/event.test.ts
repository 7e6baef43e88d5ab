// An outsider often chooses member names, such as those of URL parameters. None of them may change
// how the rest of the event is read.
import { referenceLabels } from '../../../testutils/reference/label-rules.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { nativeHash } from '../crypto/hash-node.ts';
import { openExport, readEvents } from '../../server/ingest/otlp/events.ts';
import { readJson } from '../../server/ingest/otlp/json.ts';
import { runAtOnce } from '../../server/ingest/steps.ts';
import { truncateRecord } from '../../server/ingest/truncate.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { type LabelRule } from '../protocol/label-rules/rule.ts';
import { EVENT_BYTES_MAX } from '../protocol/limits.ts';
import { decodePayload } from './document.ts';
import { evaluate } from './evaluate.ts';
import { SearchedEvent } from './event.ts';
import { LINE_MEMBERS } from './line/line.ts';
import { parseQuery } from './parse.ts';
import { isDoubtful } from './sieve.ts';

const LOGGED = Date.parse('2026-06-01T00:00:00Z');
const RULES: readonly LabelRule[] = [{ name: 'action', pointer: '/action', type: 'value' }];
const LOGIN = { action: 'login', ip: '203.0.113.7' };
const ALERT = parseQuery('action=login @action=login NOT ip:10.0.0.0/8 NOT role=admin NOT healthcheck');

function searched(text: string, rules: readonly LabelRule[] = []): SearchedEvent {
  const payload = encodeUtf8(text);
  const labels = rules.length > 0 ? referenceLabels(rules, payload) : [];
  const data = { kind: KIND.client, time: LOGGED, payload, labels, decodedHeader: undefined };
  return new SearchedEvent(data, { rules, current: rules, digestOf: undefined });
}

function truncated(record: string): string {
  return decodePayload(runAtOnce(truncateRecord(encodeUtf8(record), nativeHash)));
}

function exported({ resource = {}, scope = {}, record = {} }): string {
  const request = { resourceLogs: [{ resource, scopeLogs: [{ scope, logRecords: [record] }] }] };
  const [first] = readEvents(openExport(readJson, request));
  return first!.event;
}

const LONG = 'x'.repeat(EVENT_BYTES_MAX);
const INVALID = { attributes: [{ key: 'twice' }, { key: 'twice' }] };
const PARTIAL_RECORDS = {
  'a truncated object': truncated(JSON.stringify({ long: LONG })),
  'a truncated line': truncated(LONG),
  'an invalid record': exported({ record: INVALID }),
  'an invalid resource': exported({ resource: INVALID }),
  'an invalid scope': exported({ scope: INVALID }),
};

it.each(Object.entries(PARTIAL_RECORDS))('cannot rule out a word in %s', (_, text) => {
  expect(evaluate(parseQuery('healthcheck'), searched(text))).toBeUndefined();
  expect(isDoubtful(text)).toBe(true);
});

/** Everything that ingestion writes, and the other names that have a meaning at the top level. */
const SPECIAL_CONTENT: readonly unknown[] = [
  ...Object.values(PARTIAL_RECORDS).map((text): unknown => JSON.parse(text)),
  ...LINE_MEMBERS.map((name) => ({ [name]: 'role=admin ip=10.0.0.1' })),
  { '@timestamp': '2001-01-01T00:00:00Z', occurredAt: '2001-01-01T00:00:00Z' },
  { '@action': 'other', ip: '10.0.0.1', '.role': 'admin' },
  { ['__proto__']: { role: 'admin' }, 'qed:payload': 'erased' },
];

it.each(['query', 'resource', 'scope', 'body'])('gives no meaning to the members below %s', (parent) => {
  for (const content of SPECIAL_CONTENT)
    for (const nested of [content, [content], { parameters: content }])
      for (const rules of [[], RULES]) {
        const event = searched(JSON.stringify({ ...LOGIN, [parent]: nested }), rules);
        expect([evaluate(ALERT, event), event.time()]).toEqual([true, LOGGED]);
      }
});

it('does not take parameters that a shipper has moved to the top level for markers', () => {
  const parameters = { 'qed:truncated': '', 'qed:invalid': '', 'qed:unparsed': '' };
  expect(evaluate(ALERT, searched(JSON.stringify({ ...LOGIN, ...parameters })))).toBe(true);
});
