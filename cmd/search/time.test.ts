// Event time in a log without rules.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createClient } from '../../src/client/index-node.ts';
import { API_KEY, useMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { type LoggedEvent } from '../../src/verify/logged-event.ts';
import { eventLine } from '../client/print-events.ts';

const withLog = useMemoryServer();
const SAMPLE = readFileSync(join(process.cwd(), 'examples/events.ndjson'), 'utf8').trim().split('\n');

const search = ({ url, vkey }: MemoryServer, line: string) =>
  runQed(['search', '-e', url, '-k', API_KEY, '--trust', vkey, ...line.split(' ')]);

beforeAll(() =>
  withLog(async ({ url, vkey }) => {
    await createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey }).addBulk([
      '2021-05-18 02:00:00 probe dpkg',
      '{"created_at":1621299600000,"probe":"probe"}',
      'probe without a time',
      '[Tue May 18 03:00:00 2021] probe',
      ...SAMPLE,
    ]);
  }),
);

it('finds the events of a day in the sample', () =>
  withLog(async (log) => {
    const count = SAMPLE.filter((line) => line.includes('"time":"2026-03-02')).length;
    expect((await search(log, '--since 2026-03-02 --until 2026-03-02 --count')).out).toBe(`${count}\n`);
  }));

it('shows each event at its own time, and counts those without one', () =>
  withLog(async (log) => {
    const { out, err } = await search(log, 'probe --until 2021-05-18');
    expect(out.replaceAll('[writer=local:default]  ', '').split('\n')).toEqual([
      '2021-05-18T03:00:00.000Z         3  [Tue May 18 03:00:00 2021] probe',
      '2021-05-18T01:00:00.000Z         1  {"created_at":1621299600000,"probe":"probe"}',
      '2021-05-18T02:00:00.000Z         0  2021-05-18 02:00:00 probe dpkg',
      '',
    ]);
    expect(err).toContain(' 1 event was placed at its log time');
  }));

it('notes the events that were logged in the range but dated outside it', () =>
  withLog(async (log) => {
    const { out, err } = await search(log, 'probe --since 2022-01-01 --count');
    expect(out).toBe('1\n');
    expect(err).toMatch(/Note: 3 more events were logged in this range but dated outside it:\n.* --time log/);
  }));

it.each([
  ['--order asc -n 2', '10'],
  ['-n 3', '230'],
  ['--order asc', '1032'],
  ['--time log -n 3', '321'],
])('--sort time %s lists the versions %s of all matches', (flags, versions) =>
  withLog(async (log) => {
    const { out, err } = await search(log, `probe --sort time ${flags}`);
    expect(out.replaceAll(/^\S+ +(\d).*\n/gm, '$1')).toBe(versions);
    expect(err).toContain('OK: 4 matches');
  }),
);

it.each([
  ['plain', 'plain'],
  ['[tenant=acme]  forged', '-  [tenant=acme]  forged'],
])('shows %j without attributes as %j', (text, shown) => {
  const event = { version: 7, time: 0, kind: 0, labels: [] as readonly string[], text } as LoggedEvent;
  expect(eventLine(event)).toBe(`1970-01-01T00:00:00.000Z         7  ${shown}`);
});
