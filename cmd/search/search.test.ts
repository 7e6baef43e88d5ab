// What qed search selects and prints.
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { QedError } from '../../src/core/base/errors.ts';
import { errorBody } from '../../src/server/http-toolkit/create-server.ts';
import { STATS_PATH } from '../../src/core/search/wire.ts';
import { createClient, verifyFile } from '../../src/client/index-node.ts';
import { type Match } from '../../src/core/search/verify/match.ts';
import { fetchTransport, type Transport } from '../../src/client/transport/transport.ts';
import { SHORTCUT } from '../../src/core/search/verify/chain-source.ts';
import { type LoggedEvent } from '../../src/core/verify/logged-event.ts';
import { administrators, clientOf, withApi } from '../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../testutils/fixtures/bound-key.ts';
import {
  API_KEY,
  useMemoryServer,
  withMemoryServer,
  type MemoryServer,
} from '../../testutils/fixtures/memory-server.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { parseCsvRow } from '../../testutils/reference/csv.ts';
import { truncate, widthOf } from '../cli/text-width.ts';
import { eventLine } from '../client/print-events.ts';
import { noteLines, scanNotice } from './advice.ts';
import { type Flags } from './flags.ts';
import { tableLines } from './table.ts';

describe('results', () => {
  const withLog = useMemoryServer();

  function search({ url, vkey }: MemoryServer, args: readonly string[], transport = fetchTransport()) {
    return runQed(['search', '-e', url, '-k', API_KEY, '--trust', vkey, ...args], { network: { transport } });
  }

  beforeAll(() =>
    withLog(async ({ url, vkey }) => {
      const client = createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey });
      await client.addBulk([
        '{"user":"alice","note":"not found 007"}',
        '{"user":"alice","note":"found, not 7"}',
        '{"user":"=bob\\n","note":"error"}',
      ]);
      // Version 3 is the tenant secret.
      await client.add('help', { tenant: 'acme' });
    }),
  );

  it.each([
    [[], '4210'],
    [['not', 'found'], '42'],
    [['"not found"'], '0'],
    [['007'], '0'],
    [['help'], '4'],
    [['-user:alice'], '42'],
    [['-error', '-n2', '-help'], '10'],
    [['alice', '--', '-007'], '1'],
    [['--since', '1', '--until', '2', '--order', 'asc'], '12'],
    [['--since', '1h', '--limit', '1'], '4'],
    [['--until', '1h'], ''],
    [['--tenant', 'acme'], '4'],
    [['--default-tenant'], '210'],
    [['--system'], '43210'],
  ])('%j lists the versions %s', (args, versions) =>
    withLog(async (log) => {
      const { out, exitCode } = await search(log, args);
      expect([out.replaceAll(/^\S+ +(\d).*\n/gm, '$1'), exitCode]).toEqual([versions, 0]);
    }),
  );

  it("scans with --no-quick and in a feed, where a search follows the tenant's chain", () =>
    withLog((log) =>
      withTempDir(async (dir) => {
        const limits = (['versionsMin', 'versionsPerEventMin'] as const).map((name) =>
          jest.replaceProperty(SHORTCUT, name, 0),
        );
        const verdict = async (...args: string[]) =>
          (await search(log, ['help', '--tenant', 'acme', ...args])).err;
        try {
          expect(await verdict('--verbose')).toMatch(/relies on the log's index.*--no-quick/s);
          expect(await verdict('--no-quick')).toMatch(/, complete\n$/);
          expect(await verdict('--cursor', join(dir, 'cursor'))).toMatch(/, complete\n$/);
        } finally {
          for (const limit of limits) limit.restore();
        }
      }),
    ));

  it.each([
    ['alice --count', '2\n'],
    ['--count-by user', '2  alice\n1  =bob\\n\n1  (missing)\n'],
    ['--count-by user -n 1', '2  alice\n1  (missing)\n'],
    ['--count-by user --format csv', `count,value\r\n2,"alice"\r\n1,"'=bob\n"\r\n1,\r\n`],
    [
      'help OR 007 --count-by user --format ndjson',
      '{"count":1,"value":"alice"}\n{"count":1,"value":null}\n',
    ],
    ['alice --count-by user --format ndjson', '{"count":2,"value":"alice"}\n'],
  ])('%s prints only the result, and one verdict line on stderr', (line, out) =>
    withLog(async (log) => {
      const err = expect.stringMatching(/^Verify: OK.*\n$/) as string;
      expect(await search(log, line.split(' '))).toEqual({ out, err, exitCode: 0 });
    }),
  );

  it('prints rectangular CSV, which is no proof', () =>
    withLog(async (log) => {
      const { out } = await search(log, ['help', '--format', 'csv']);
      const rows = out.trimEnd().split('\r\n').map(parseCsvRow);
      expect(rows.map((row) => [row?.length, row?.[0], row?.[8]])).toEqual([
        [12, 'version', 'payload'],
        [12, '4', 'help'],
      ]);
      await expect(verifyFile(out, {}, log.vkey)).rejects.toMatchObject({ code: 'option-malformed' });
    }));

  it.each([
    ['a b)', /^( +)a b\)\n\1 {3}\^\n +\w/m],
    ['--cuont', /Did you mean --count/],
    ['--count -f', /--follow cannot be combined with --count/],
    ['--since 2026-02-30', /--since: /],
    ['--since 2026-12-25 --until 2026-12-01', /--since is after --until/],
  ])('rejects %s before it connects', async (line, message) => {
    const err = expect.stringMatching(message) as string;
    expect(await runQed(['search', ...line.split(' ')])).toEqual({ out: '', err, exitCode: 64 });
  });

  it('keeps an earlier file if a later search fails', () =>
    withMemoryServer(async (log) => {
      const writer = createClient({ endpoints: [log.url], apiKey: API_KEY, trust: 'none' });
      await writer.add('alice');
      const path = join(log.directory, 'saved');
      expect(await search(log, ['alice', '--save', path])).toMatchObject({ out: '', exitCode: 0 });
      expect(await runQed(['verify', path, '--trust', log.vkey])).toMatchObject({ exitCode: 0 });
      const earlier = readFileSync(path, 'utf8');
      for (let i = 0; i < 30; i++) await writer.add(String(i).padEnd(200_000));
      const failing: Transport = async (...request) => {
        const response = await fetchTransport()(...request);
        const hasStarted = readdirSync(log.directory).length > 1;
        return hasStarted ? { ...response, status: 400 } : response;
      };
      expect((await search(log, ['--system', '--save', `${path}-2`], failing)).exitCode).not.toBe(0);
      expect([readFileSync(path, 'utf8'), readdirSync(log.directory)]).toEqual([earlier, ['saved']]);
    }));

  describe('control characters', () => {
    const text = '{"user":"\u009b2J\u007f\\\\\u009d\\u001b\u202e\u2028\u2066"}';
    const label = 'a\u009bb';
    async function print(args: string): Promise<string> {
      let out = '';
      await withLog(async (log) => {
        ({ out } = await search(log, ['--tenant', 'controls', ...args.split(' ')]));
      });
      expect(out).not.toMatch(/(?![\r\n])[\p{Control}\u2028-\u202e\u2066-\u2069]/u);
      return out;
    }
    beforeAll(() =>
      withLog(async ({ url, vkey }) => {
        await createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey }).add(text, {
          tenant: 'controls',
          labels: [label],
        });
      }),
    );

    it('are escaped in NDJSON, which keeps its value', async () => {
      const { user } = JSON.parse(text) as { user: string };
      expect(Object.values(JSON.parse(await print('--format ndjson')) as object)).toEqual(
        expect.arrayContaining([JSON.parse(text), [label]]),
      );
      expect(JSON.parse(await print('--count-by user --format ndjson'))).toEqual({ count: 1, value: user });
    });

    it('are encoded in CSV, from which payloads and labels can be restored', async () => {
      const row = parseCsvRow((await print('--format csv')).split('\r\n')[1]!)!;
      expect([JSON.parse(row[5]!), Buffer.from(row[9]!, 'base64').toString()]).toEqual([[label], text]);
      expect(await print('--count-by user --format csv')).toContain('\\u009b2J');
    });
  });

  it('reports PARTIAL after --quick, and labels counts as the word of the node', () =>
    withLog(async (log) => {
      const reported = 'the node reports 2 matches in all tenants, without proof';
      for (const [summary, ...flags] of [
        ['2 matches in all tenants are authentic; others may be missing'],
        [reported, '--count'],
        [reported, '--count-by', 'user', '--format', 'csv'],
      ])
        expect(await search(log, ['alice', '--quick', ...flags])).toEqual({
          out: (await search(log, ['alice', ...flags])).out,
          err: `Verify: PARTIAL: ${summary!}\n`,
          exitCode: 0,
        });
      const { out, exitCode } = await search(log, ['alice', '--quick', '--json']);
      const json = JSON.parse(out) as object;
      const verdict = { status: 'partial' };
      expect(json).toMatchObject({ verified: false, verdict, strategy: 'node', reportedCount: 2 });
      expect(['count' in json, exitCode]).toEqual([false, 0]);
      for (const flag of ['--follow', '--save=file', '--cursor=file'])
        expect((await search(log, ['alice', '--quick', flag])).err).toContain('--quick cannot be combined');
    }));

  it.each(['--limit=9', '--count'])('exits with 2 after --quick %s if a payload is withheld', (flag) =>
    withLog(async (log) => {
      const transport: Transport = async (...request) => {
        const response = await fetchTransport()(...request);
        const text = Buffer.from(response.bytes).toString();
        return { ...response, bytes: Buffer.from(text.replace('"withheld":0', '"withheld":1')) };
      };
      const { err, exitCode } = await search(log, ['alice', '--quick', flag], transport);
      expect(err).toMatch(
        /^Verify: INCOMPLETE \(could not verify\): (.*\n)+ {2}1 withheld event could not be searched$/m,
      );
      expect(exitCode).toBe(2);
    }),
  );

  it('refuses --quick where the node cannot answer, with a hint that works', () =>
    withLog(async (log) => {
      for (const word of ['--strict', '--system', '--payloads-as-of=2020-01-01', 'label:qed:erasure']) {
        const { out, err, exitCode } = await search(log, ['alice', word, '--quick']);
        expect(err).toMatch(/a quick search cannot .*omit --quick/s);
        expect([out, exitCode === 0]).toEqual(['', false]);
        expect((await search(log, ['alice', word])).exitCode).toBe(0);
      }
    }));

  it('announces a long scan, and mentions --quick where it helps', () => {
    const text = 'Scanning up to 10000000 events.';
    const notice = (flags = {}) => scanNotice(text, { query: ['denied'], ...flags } as Flags);
    expect(notice()).toMatch(/^Scanning .* events\.\n.*\n {2}qed search denied --quick$/);
    for (const flags of [
      { system: true },
      { strict: true },
      { save: 'file' },
      { 'payloads-as-of': '2020-01-01' },
      { query: ['denied OR label:qed:erasure'] },
    ])
      expect(notice(flags)).not.toContain('--quick');
  });
});

// What people read: the table, --fields, --histogram, verdicts and advice.
describe('output', () => {
  const withLog = useMemoryServer();
  const LONG = 'x'.repeat(300);

  function qed({ url, vkey, directory }: MemoryServer, line: string, columns?: number) {
    const words = line.replace('FILE', `${directory}/file`).split(' ');
    return runQed([...words, '-e', url, '-k', API_KEY, '--trust', vkey], { columns });
  }

  /** Runs the advised command, with the arguments that a shell makes of it. */
  function paste(text: string) {
    const script = `qed() { printf '%s\\n' "$@"; }; ${/^ {2}qed .*/m.exec(text)![0]}`;
    const words = execFileSync('/bin/sh', ['-c', script], {
      env: { QED_API_KEY: API_KEY },
      encoding: 'utf8',
    });
    return runQed(words.trimEnd().split('\n'));
  }

  beforeAll(() =>
    withLog(async ({ url, vkey }) => {
      const client = createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey });
      const events = [
        {
          time: '2020-03-01T10:00:00Z',
          user: '山田太郎',
          action: 'login',
          version: 'v7',
          from: { ip: '::1' },
        },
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
        yield await Promise.resolve({
          version,
          kind: 0,
          searchTime: 0,
          text: `n${version}`,
          tenant,
        } as Match);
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
      expect(out).toMatch(
        /per day\n2020-03-01 00:00:00 {2}2 {2}█{16}\n(.* 0\n){18}2020-03-20.* 1 {2}█{8}\n$/,
      );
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
        const { out, err } = await qed(log, `${search}${flag} ${flag}`);
        expect(out + err).toMatch(/from version 0 to 4, by event time.*relies on the log's index/);
      }
    }));

  it('calls an export without completeness PARTIAL, and INCOMPLETE if that is asked for', () =>
    withLog(async (log) => {
      const path = `${log.directory}/file`;
      rmSync(path, { force: true });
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

      rmSync(path);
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
    const notes = [{ kind: 'case', message: 'try', query: '--endpoint=http://evil.example' }] as const;
    expect(noteLines({ notes, hints: [] }, {} as Flags)[1]).toBe(
      "  qed search ' --endpoint=http://evil.example'",
    );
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

  it.each(['--json', '--json --quick', '--format ndjson'])(
    'keeps the event time with --time log %s',
    (flags) =>
      withLog(async (log) => {
        const { out } = await qed(log, `search v7 --time log ${flags}`);
        expect(Number(/"eventTime": ?(\d+)/.exec(out)?.[1])).toBe(Date.parse('2020-03-01T10:00:00Z'));
      }),
  );

  it('says that the advice for an empty export covers all tenants', () =>
    withLog(async (log) => {
      await qed(log, 'search nobody --tenant acme --save FILE-empty');
      expect((await qed(log, 'verify FILE-empty')).err).toContain('unless you add --tenant');
    }));
});

// Event time in a log without rules.
describe('event time', () => {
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
      expect(err).toMatch(
        /Note: 3 more events were logged in this range but dated outside it:\n.* --time log/,
      );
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
});

describe('an empty trail', () => {
  it('is PARTIAL under an unconfirmed tenant key, and moves no cursor', () =>
    withApi({ api: { access: administrators('admin') } }, (api) =>
      withTempDir(async (directory) => {
        const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
        const search = (flags: string) => runQed(`search login -e ${url} ${flags}`.split(' '));
        const bound = `-k ${await createBoundKey(api, 'newco', ['read'])}`;
        await clientOf(api, { apiKey: 'admin' }).add('login', { tenant: 'acme' });
        const cursor = `${directory}/cursor`;
        for (const flags of [bound, `${bound} --quick`, `${bound} --cursor ${cursor}`]) {
          const { exitCode, err } = await search(flags);
          expect([exitCode, err]).toEqual([
            0,
            expect.stringMatching(/PARTIAL: .*0 matches.*no event confirms/s),
          ]);
        }
        expect(JSON.parse(readFileSync(cursor, 'utf8'))).toMatchObject({ next: 0 });
        expect((await search('-k admin --tenant newco')).err).toContain('Verify: OK: 0 matches');
      }),
    ));
});

it('continues a quick count in slices after a timeout, and says so', () =>
  withMemoryServer(async ({ url, vkey }) => {
    const writer = createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey });
    await writer.addBulk(Array.from({ length: 300 }, (_, i) => `event ${i}`));
    const send = fetchTransport();
    const transport: Transport = async (...request) => {
      const response = await send(...request);
      if (!request[1].endsWith(STATS_PATH) || Buffer.from(request[3]!).includes('"from"')) return response;
      const error = errorBody(new QedError('search-timeout', 'timed out'));
      return { ...response, status: 422, bytes: Buffer.from(JSON.stringify(error)) };
    };
    const args = ['search', '-e', url, '-k', API_KEY, '--trust', vkey, '--quick', '--count'];
    const { out, err } = await runQed(args, { network: { transport } });
    expect(out).toBe('300\n');
    expect(err).toMatch(/^Counting in 300 events. Ctrl-C stops.\nVerify: PARTIAL/);
  }));
