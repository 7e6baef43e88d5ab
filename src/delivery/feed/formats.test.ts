import { type Match } from '../../core/search/verify/match.ts';
import { decodeUtf8 } from '../../core/crypto/encoding.ts';
import { openExport, readEvents } from '../../server/ingest/otlp/events.ts';
import { readProtobuf } from '../../server/ingest/otlp/protobuf.ts';
import { ndjsonLine } from './ndjson.ts';
import { OTLP } from './otlp.ts';

function matchOf(payload: string | Uint8Array | undefined, fields: Partial<Match> = {}): Match {
  const bytes = payload === undefined ? undefined : Buffer.from(payload);
  return {
    version: 300,
    time: 1_770_000_000_123,
    eventTime: 1_760_000_000_456,
    searchTime: 1_760_000_000_456,
    kind: 0,
    eventDigest: Uint8Array.of(0xab),
    payload: bytes,
    text: bytes && decodeUtf8(bytes),
    payloadStatus: bytes ? 'present' : 'erased',
    erasure: undefined,
    labels: ['a', 'b'],
    givenLabelCount: 2,
    tenant: 'acme',
    writer: 'app',
    expiresAt: 0,
    verified: true,
    ...fields,
  };
}

const NOTE = 'example.org/log\n301\ncm9vdA==\n\n— example.org/log c2lnbmF0dXJl\n';
const nested = (depth: number): string => `${'{"a":'.repeat(depth)}1${'}'.repeat(depth)}`;
const TEXTS = [
  'plain\ntext',
  ...['null', 'true', '0', '""', '"a"', '{}', ' [ ] ', '{"a":1', '{"a":1}\n{"a":2}', '\ufeff{"a":1}'],
  ...['{"a":1,"\\u0061":2}', '{"a":"\\ud800"}', '{"a":1e999}', nested(31)],
];

describe('an NDJSON line', () => {
  const eventOf = (payload?: string | Uint8Array): string =>
    /,"event":(.*)\}$/.exec(ndjsonLine(matchOf(payload)))![1]!;

  it('embeds JSON on one line, with the digits of its numbers', () => {
    expect(eventOf('{\r\n  "id": 12345678901234567890123,\n  "a": [1.10, "x\\n y", {}]\n}\n')).toBe(
      '{"id": 12345678901234567890123,"a": [1.10, "x\\n y", {}]}',
    );
    for (const text of ['[null]', '{"a":{"a":"a"},"b":"\\"]"}', nested(30)]) expect(eventOf(text)).toBe(text);
  });

  it.each(TEXTS)('has %j as a string', (text) => {
    expect(JSON.parse(ndjsonLine(matchOf(text)))).toMatchObject({ version: 300, event: text });
  });

  it.each(['', ' \n', '\0', Uint8Array.of(0xff)])('has %j in base64, and a placeholder', (payload) => {
    expect(JSON.parse(ndjsonLine(matchOf(payload)))).toMatchObject({
      event: { 'qed:payload': 'base64' },
      payloadBase64: Buffer.from(payload).toString('base64'),
    });
  });

  it('has the checkpoint before a payload that imitates it', () => {
    const line = ndjsonLine(matchOf('{"checkpoint":"forged"}'), NOTE);
    expect(JSON.parse(line)).toMatchObject({ checkpoint: NOTE, event: { checkpoint: 'forged' } });
    expect(line.indexOf('example.org')).toBeLessThan(line.indexOf('forged'));
    expect(JSON.parse(ndjsonLine(matchOf('{"a":1},"checkpoint":"forged"')))).not.toHaveProperty('checkpoint');
  });

  it('gives the reason for a missing payload', () => {
    expect(eventOf()).toBe('{"qed:payload":"erased"}');
  });
});

describe('an OTLP record', () => {
  function decode(match: Match, checkpoint?: string): Record<string, unknown> {
    const [record] = readEvents(openExport(readProtobuf, OTLP.join([OTLP.encode(match, checkpoint)])));
    return JSON.parse(record!.event) as Record<string, unknown>;
  }

  it('has the event time, the log time, and the proven fields', () => {
    expect(decode(matchOf('paid'))).toEqual({
      timeUnixNano: '1760000000456000000',
      observedTimeUnixNano: '1770000000123000000',
      body: 'paid',
      attributes: {
        'qed.version': 300,
        'qed.digest': 'ab',
        'qed.tenant': 'acme',
        'qed.labels': ['a', 'b'],
        'qed.writer': 'app',
        'qed.kind': 0,
        'qed.payload_status': 'present',
        'qed.verified': true,
      },
      resource: { attributes: { 'service.name': 'qed' } },
    });
    expect(decode(matchOf('old', { searchTime: -5 }))).toMatchObject({ timeUnixNano: '1770000000123000000' });
  });

  it('has the checkpoint as an attribute, which a payload cannot imitate', () => {
    const forged = '{"qed.checkpoint":"forged"}';
    expect(decode(matchOf(forged), NOTE)).toMatchObject({
      body: forged,
      attributes: { 'qed.checkpoint': NOTE },
    });
  });

  it('has the members of a JSON object, and rounds no number', () => {
    const numbers = '-1,9223372036854775807,9223372036854775808,1.50,0.1234567890123456789,1e-999';
    expect(decode(matchOf(`{"n":[${numbers}],"o":{"none":null,"no":false,"":""}}`))['body']).toEqual({
      n: [-1, '9223372036854775807', '9223372036854775808', 1.5, '0.1234567890123456789', '1e-999'],
      o: { none: null, no: false, '': '' },
    });
  });

  const wide = JSON.stringify({ a: new Array(901).fill(0) });
  it.each([...TEXTS, '', '[1]', '{"qed.tenant":"other"}', '{"qed":{"version":1}}', wide])(
    'has other text as a string (%#)',
    (text) => expect(decode(matchOf(text))['body']).toBe(text),
  );

  const named = (bytes: number) => ({ a: { [`${'é'.repeat(60)}${'k'.repeat(bytes - 122)}`]: 1 } });
  it.each([
    named(129),
    Object.fromEntries(Array.from({ length: 901 }, (_, i) => [`k${i}`, []])),
    { a: ['\x7f'.repeat(200_000)] },
    { '': { 'qed.tenant': 'other' } },
  ])('has an object that a receiver would drop or misread as a string (%#)', (object) => {
    expect(typeof decode(matchOf(JSON.stringify(object)))['body']).toBe('string');
  });

  it('has a field with the longest name', () => {
    expect(decode(matchOf(JSON.stringify(named(128))))['body']).toEqual(named(128));
  });

  it('has bytes, or the reason for a missing payload', () => {
    expect(decode(matchOf(Uint8Array.of(0xff)))['body']).toBe('/w==');
    expect(decode(matchOf(undefined))['body']).toEqual({ 'qed:payload': 'erased' });
  });
});
