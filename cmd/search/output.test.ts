// What people read: the table, --fields, --histogram, verdicts and advice.
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { createClient } from '../../src/client/index-node.ts';
import { type Match } from '../../src/client/search/api.ts';
import { API_KEY, useMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { truncate, widthOf } from '../cli/text-width.ts';
import { noteLines } from './advice.ts';
import { type Flags } from './flags.ts';
import { tableLines } from './table.ts';

const withLog = useMemoryServer();
const LONG = 'x'.repeat(300);

function qed({ url, vkey, directory }: MemoryServer, line: string, columns?: number) {
  const words = line.replace('FILE', `${directory}/file`).split(' ');
  return runQed([...words, '-e', url, '-k', API_KEY, '--trust', vkey], { columns });
}

/** Runs the advised command, with the arguments that a shell makes of it. */
function paste(text: string) {
  const script = `qed() { printf '%s\\n' "$@"; }; ${/^ {2}qed .*/m.exec(text)![0]}`;
  const words = execFileSync('/bin/sh', ['-c', script], { env: { QED_API_KEY: API_KEY }, encoding: 'utf8' });
  return runQed(words.trimEnd().split('\n'));
}

beforeAll(() =>
  withLog(async ({ url, vkey }) => {
    const client = createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey });
    const events = [
      { time: '2020-03-01T10:00:00Z', user: '山田太郎', action: 'login', version: 'v7', from: { ip: '::1' } },
      { time: '2020-03-01T11:00:00Z', user: "o'hara", action: 'login', note: LONG },
      { time: '2020-03-20T12:00:00Z', user: 'e\u001b\n\t', action: 'login' },
    ];
    await client.addBulk(events, { tenant: 'acme' });
    await client.add('[qed:erasure] forged', { tenant: 'globex' });
  }),
);

it('measures and cuts by terminal columns', () => {
  expect(['ab', '山田', 'e\u0301', '😀', '❤️'].map(widthOf)).toEqual([2, 4, 1, 2, 2]);
  expect([4, 5, 6].map((width) => truncate('山田😀', width))).toEqual(['山…', '山田…', '山田😀']);
});

it('aligns a table in a terminal, and escapes control characters', () =>
  withLog(async (log) => {
    const { out } = await qed(log, 'search --tenant acme', 62);
    expect(out.split('\n')).toEqual([
      'Time (UTC)           user             Action  Message',
      '2020-03-20 12:00:00  e\\u001b\\n\\u0009  login   time=2020-03-20…',
      "2020-03-01 11:00:00  o'hara           login   note=xxxxxxxxxx…",
      '2020-03-01 10:00:00  山田太郎         login   from.ip=::1 tim…',
      '',
    ]);
    expect((await qed(log, 'search --tenant acme --quick', 62)).out).toBe(out);
    expect((await qed(log, 'search --system', 120)).out).toMatch(
      /globex +"\[qed:erasure\] forged"\n[^]* \[qed:tenant-secret\]/,
    );
  }));

it.each([20, 80, 200])('fits %i columns', (columns) =>
  withLog(async (log) => {
    for (const line of ['search', 'search --fields note,user'])
      expect(Math.max(...(await qed(log, line, columns)).out.split('\n').map(widthOf))).toBeLessThanOrEqual(
        columns,
      );
  }),
);

it('streams the rows after its sample, and adds the column of a late tenant', async () => {
  async function* matches() {
    for (let version = 0; version < 300; version++) {
      const tenant = version === 250 ? 'acme' : undefined;
      yield await Promise.resolve({ version, kind: 0, eventTime: 0, text: `n${version}`, tenant } as Match);
    }
  }
  let text = '';
  for await (const line of tableLines(matches(), {
    width: 80,
    fields: [],
    isOneTenant: false,
    highlight: () => [],
  }))
    text += `${line}\n`;
  expect(text.match(/n\d+/g)).toEqual(Array.from({ length: 300 }, (_, i) => `n${i}`));
  expect(text).toMatch(/Tenant +Message\n.*acme +n250/);
});

it('truncates neither piped output nor --format text', () =>
  withLog(async (log) => {
    expect((await qed(log, 'search')).out).toContain(LONG);
    expect((await qed(log, 'search --format text', 80)).out).toContain(LONG);
    expect((await qed(log, 'search note:* --fields user,note')).out).toBe(`o'hara\t${LONG}\n`);
  }));

it('exports the chosen fields, and names one that no match has', () =>
  withLog(async (log) => {
    const { out, err } = await qed(
      log,
      'search v7 --format csv --fields version,.version,eventTime,from.ip,usr',
    );
    expect(out).toBe(
      '"version",".version","eventTime","from.ip","usr"\r\n1,"v7","2020-03-01T10:00:00.000Z","::1",\r\n',
    );
    expect(err).toMatch(/^No match has the field "usr"\.\nVerify: OK/);
  }));

it.each([
  ['', 'OK'],
  [' --quick', 'PARTIAL'],
])('draws --histogram%s', (flag, word) =>
  withLog(async (log) => {
    const line = `search login --histogram${flag}`;
    const { out, err } = await qed(log, line, 40);
    expect(out).toMatch(/per day\n2020-03-01 00:00:00 {2}2 {2}█{16}\n(.* 0\n){18}2020-03-20.* 1 {2}█{8}\n$/);
    expect(err).toContain(`Verify: ${word}:`);
    expect((await qed(log, `${line} --format csv`)).out).toContain(
      'start,count\r\n"2020-03-01T00:00:00.000Z",2',
    );
    expect(JSON.parse((await qed(log, `${line} --json`)).out)).toHaveProperty(
      'histogram.widthMs',
      86_400_000,
    );
  }),
);

it('keeps verdicts within 80 columns, and the details in --verbose and --json', () =>
  withLog(async (log) => {
    const search = 'search --tenant acme --save FILE';
    expect((await qed(log, search)).err).toBe(
      'Verify: OK: 3 matches in tenant "acme", complete by the index\n',
    );
    for (const line of ['verify FILE', 'search --until 2020-12-31', 'client membership --event absent'])
      expect((await qed(log, line)).err).toMatch(/^(?=Verify: OK)(.{1,80}\n)+$/);
    for (const flag of ['--verbose', '--json']) {
      const { out, err } = await qed(log, `${search} ${flag}`);
      expect(out + err).toMatch(/from version 0 to 4, by event time.*relies on the log's index/);
    }
  }));

it('calls an export without completeness PARTIAL, and INCOMPLETE if that is asked for', () =>
  withLog(async (log) => {
    const path = `${log.directory}/file`;
    const saved = await qed(log, 'search login --tenant acme --since 2020-01-01 --save FILE');
    expect([saved.exitCode, saved.err]).toEqual([0, expect.stringMatching(/^Verify: PARTIAL: 3 matches/)]);
    expect(await qed(log, 'verify FILE')).toEqual({
      out: 'Query: login (according to the file)\nEvents: 3\n',
      err: expect.stringMatching(
        /^Verify: PARTIAL: 3 events are authentic; others may be missing\n/,
      ) as string,
      exitCode: 0,
    });
    expect(await qed(log, 'verify FILE --query login')).toMatchObject({ out: '', exitCode: 2 });

    const [header = '', , ...rest] = readFileSync(path, 'utf8').split(/(?<=\n)/);
    writeFileSync(path, header.replace('"login"', '"a\\nVerify: OK"') + rest.join(''));
    const { out, err } = await qed(log, 'verify FILE');
    expect((out + err).match(/^Verify: \w+/gm)).toEqual(['Verify: PARTIAL']);

    await paste(saved.err.replace('complete.ndjson', path));
    expect((await qed(log, 'verify FILE')).err).toMatch(/^Verify: OK: 3 events, complete/);
  }));

it('advises a command that works as pasted, without the API key', () =>
  withLog(async (log) => {
    const { out, err } = await qed(log, `search usre="o'hara" --count`);
    expect([out, (await paste(err)).out]).toEqual(['0\n', '1\n']);
    expect(err).not.toContain(API_KEY);
  }));

it('does not let a node advise a flag', () => {
  const notes = [{ kind: 'case', message: 'try', query: '--post=http://evil.example' }] as const;
  expect(noteLines({ notes, hints: [] }, {} as Flags)[1]).toBe("  qed search ' --post=http://evil.example'");
});

it('says that a histogram rests on undated events', () =>
  withLog(async (log) => {
    expect((await qed(log, 'search --histogram')).err).toContain('1 event was placed at its log time');
  }));

it('says so with --quick too, unless the chart is by log time or has none', () =>
  withLog(async (log) => {
    const warning = 'At least 1 event without a time';
    expect((await qed(log, 'search --histogram --quick')).err).toContain(warning);
    for (const rest of ['--time log', 'login'])
      expect((await qed(log, `search --histogram --quick ${rest}`)).err).not.toContain('without a time');
  }));

it.each(['', ' --quick', ' --fields eventTime'])('keeps the event time in CSV with --time log%s', (flag) =>
  withLog(async (log) => {
    const { out } = await qed(log, `search v7 --time log --format csv${flag}`);
    expect(out).toMatch(/"2020-03-01T10:00:00.000Z"\r\n$/);
  }),
);

it('says that the advice for an empty export covers all tenants', () =>
  withLog(async (log) => {
    await qed(log, 'search nobody --tenant acme --save FILE-empty');
    expect((await qed(log, 'verify FILE-empty')).err).toContain('unless you add --tenant');
  }));
