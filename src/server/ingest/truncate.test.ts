import { referenceLabels } from '../../../testutils/reference/label-rules.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { openExport, readEvents } from './otlp/events.ts';
import { readJson } from './otlp/json.ts';
import { EVENT_BYTES_MAX } from '../../core/protocol/limits.ts';
import { runAtOnce } from './steps.ts';
import { truncateRecord } from './truncate.ts';

const RULES = [{ name: 'user', pointer: '/attributes/user', type: 'value' }] as const;
const LONG = 'x'.repeat(EVENT_BYTES_MAX);
const members = (count: number, value: string) =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`k${at}`, value]));

it.each([
  ['a long sibling', { attributes: { agent: LONG, user: 'mallory' } }, 'user:mallory'],
  ['a long nested sibling', { attributes: { a: { b: LONG }, user: 'mallory' } }, 'user:mallory'],
  ['a long array', { attributes: { user: [LONG, 'mallory'] } }, 'qed:unparsed'],
  ['a wide object', { attributes: { ...members(1100, 'y'.repeat(1000)), user: 'mallory' } }, 'qed:unparsed'],
  [
    'many long values elsewhere',
    { body: members(70, LONG.slice(0, 17_000)), attributes: { user: 'mallory' } },
    'qed:unparsed',
  ],
  [
    'too many members',
    { attributes: { user: 'mallory' }, ...members(1100, 'y'.repeat(1000)) },
    'qed:unparsed',
  ],
])('labels an oversized record with %s', (_, record, label) => {
  const event = runAtOnce(truncateRecord(Buffer.from(JSON.stringify(record)), nativeHash));
  expect(event.length).toBeLessThanOrEqual(EVENT_BYTES_MAX);
  expect(JSON.parse(Buffer.from(event).toString())).toHaveProperty(['qed:truncated']);
  expect(referenceLabels(RULES, event)).toEqual([label]);
});

it.each(['', LONG])('labels an invalid OpenTelemetry record as unparsed (%#)', (padding) => {
  const logRecords = [{ body: { stringValue: `\ud800${padding}` } }];
  const [first] = readEvents(openExport(readJson, { resourceLogs: [{ scopeLogs: [{ logRecords }] }] }));
  const event = Buffer.from(first!.event);
  expect(referenceLabels(RULES, padding ? runAtOnce(truncateRecord(event, nativeHash)) : event)).toEqual([
    'qed:unparsed',
  ]);
});
