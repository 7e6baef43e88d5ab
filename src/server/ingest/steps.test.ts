import { nativeHash } from '../../core/crypto/hash-node.ts';
import { parseEnvelope } from './otlp/json-text.ts';
import { splitInSteps, splitRecords } from './split.ts';
import { STEP_BYTES, type Steps } from './steps.ts';
import { truncateRecord } from './truncate.ts';

type Start = (bytes: Uint8Array) => Steps<unknown>;

/** The most bytes that one step reads. Short views are not counted: native decoders get them. */
function longestStep(start: Start, text: string): number {
  const offsets = new Set<number>();
  const counted = (bytes: Uint8Array): Uint8Array =>
    bytes.length <= STEP_BYTES
      ? bytes
      : new Proxy(bytes, {
          get(_, key) {
            if (key === 'subarray') return (from: number, to?: number) => counted(bytes.subarray(from, to));
            if (key === 'indexOf') return bytes.indexOf.bind(bytes);
            if (key === 'length') return bytes.length;
            const at = +(key as string);
            offsets.add(bytes.byteOffset + at);
            return bytes[at];
          },
        });
  const steps = start(counted(Buffer.from(text)));
  let longest = 0;
  for (let isDone = false; !isDone;) {
    offsets.clear();
    isDone = steps.next().done === true;
    longest = Math.max(longest, offsets.size);
  }
  return longest;
}

const many = (text: string): string => text.repeat((4 * STEP_BYTES) / text.length);
const DEEP = many('[') + many(']');
const LIST = `[${many('{},')}{}]`;

const split: Start = (bytes) => splitInSteps(bytes, 'auto');
const splitLines: Start = (bytes) => splitInSteps(bytes, 'ndjson');
const truncate: Start = (bytes) => truncateRecord(bytes, nativeHash, new Uint8Array(0));
const parse: Start = (bytes) => parseEnvelope(bytes, { values: 0 });

it.each<[string, Start, string]>([
  ['an array that might be text', split, DEEP],
  ['an envelope', split, `{"Records":${LIST}}`],
  ['an object that starts like an envelope', split, `{"Records":${LIST},"other":1}`],
  ['empty arrays', split, `{}${many('[]')}`],
  ['a long name and string', split, JSON.stringify({ [many('\n')]: many('a') })],
  ['many lines', splitLines, many('1\n')],
  ['a long line', splitLines, LIST],
  ['the members of an oversized record', truncate, `{"a":{${many('"":[],')}"":1}}`],
  ['an unknown OTLP field', parse, `{"x":${DEEP}}`],
  ['OTLP records', parse, `{"resourceLogs":[{"scopeLogs":[{"logRecords":${LIST}}]}]}`],
])('scans %s in short steps', (_, start, text) => {
  expect(longestStep(start, text)).toBeLessThan(3 * STEP_BYTES);
});

it('resumes at every offset of a value', () => {
  const rest = String.raw`\u00e9\"" : [ -1.5e3, null, {}, { "a": "\\" } ] }`;
  for (let before = 0; before < rest.length + 4; before++) {
    const record = `{"${'x'.repeat(STEP_BYTES - before)}${rest}`;
    expect(splitRecords(Buffer.from(record + record), 'json').map(String)).toEqual([record, record]);
    expect(() => splitRecords(Buffer.from(record.slice(0, -1)), 'json')).toThrow('invalid JSON');
  }
});
