import { parseDocument } from './document.ts';
import { readTimestamp, timeOfMembers, timeOfText } from './timestamp.ts';

const LOGGED = Date.parse('2026-01-01T12:00:00Z');
const iso = (time: number | undefined) => (time === undefined ? time : new Date(time).toISOString());

describe.each([
  ['2021-05-18T04:31:58.553+02:00', '2021-05-18T02:31:58.553Z'],
  ['2021-05-18T02:31:58.5539999', '2021-05-18T02:31:58.553Z'],
  ['2021-05-18 02:31:58,5', '2021-05-18T02:31:58.500Z'],
  ['2021-05-18 02:31:58 UTC', '2021-05-18T02:31:58.000Z'],
  ['2021-05-18 02:31:58-03', '2021-05-18T05:31:58.000Z'],
  ['2021-05-18 08:01:58 +0530', '2021-05-18T02:31:58.000Z'],
  ['1621305118', '2021-05-18T02:31:58.000Z'],
  ['1621305118.55', '2021-05-18T02:31:58.550Z'],
  ['1621305118553', '2021-05-18T02:31:58.553Z'],
  ['1621305118553999', '2021-05-18T02:31:58.553Z'],
  ['1621305118553999999', '2021-05-18T02:31:58.553Z'],
  ['17/May/2021:19:31:58 -0700', '2021-05-18T02:31:58.000Z'],
  ['Sun Dec 04 04:47:44.123456 2005', '2005-12-04T04:47:44.123Z'],
  ['Dec 31 23:59:59', '2025-12-31T23:59:59.000Z'],
  ['Jan  3 12:00:00', '2026-01-03T12:00:00.000Z'],
  ['Jan  3 12:00:01', '2025-01-03T12:00:01.000Z'],
  ['Feb 29 00:00:00', '2024-02-29T00:00:00.000Z'],
  ...['', '999999999', '16213051185', '2021-05-18', '2021-02-30 00:00:00', 'Feb 30 00:00:00'].map(
    (text): [string, undefined] => [text, undefined],
  ),
])('%j', (text, time) => {
  it(`is ${time} as a value and at the start of a line`, () => {
    expect(iso(readTimestamp(text, LOGGED))).toBe(time);
    for (const line of [`${text} host sshd[1]: x`, `[${text}] x`, `<34>${text} x`, `<34>1 ${text} x`])
      expect(iso(timeOfText(line, LOGGED))).toBe(time);
  });

  it('is no time inside other text', () => {
    expect(readTimestamp(`${text} x`, LOGGED)).toBeUndefined();
    expect(timeOfText(`expires ${text}`, LOGGED)).toBeUndefined();
  });
});

it('reads the first brackets of a web server line', () => {
  const line = '::1 - ann [17/May/2015:10:05:03 +0000] "GET /[01/Jan/2001:00:00:00 +0000]" 200';
  expect(iso(timeOfText(line, LOGGED))).toBe('2015-05-17T10:05:03.000Z');
});

it.each([
  ['{"created_at":1000000000,"@timestamp":1000000001}', 1_000_000_001_000],
  ['{"time":12.5,"timestamp":"0001-01-01T00:00:00Z","ts":1000000002}', 1_000_000_002_000],
  ['{"timeUnixNano":"0","observedTimeUnixNano":"1000000003000000000"}', 1_000_000_003_000],
  ['{"CreationTime":"2001-09-09T01:46:40"}', 1_000_000_000_000],
  ['{"id":{"time":"2001-09-09T01:46:40.780Z"}}', 1_000_000_000_780],
  ['{"user":{"created_at":1000000000},"expires":1000000000}', undefined],
])('takes the first readable usual member of %s', (json, time) => {
  expect(timeOfMembers(parseDocument(json), LOGGED)).toBe(time);
});

it('reads the end of each month alike with Z and with an offset', () => {
  for (const year of ['0001', '2024', '2026'])
    for (let month = 0; month <= 13; month++)
      for (const rest of ['28T24:00:00', '28T23:59:60', '29T10:00:00.123', '30T10:00:00', '31T10:00:00']) {
        const text = `${year}-${String(month).padStart(2, '0')}-${rest}`;
        expect([text, readTimestamp(`${text}Z`)]).toEqual([text, readTimestamp(`${text}+00:00`)]);
      }
});
