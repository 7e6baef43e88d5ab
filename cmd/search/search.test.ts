import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { verifyFile, createClient } from '../../src/client/index-node.ts';
import { fetchTransport, type Transport } from '../../src/client/transport/transport.ts';
import { API_KEY, useMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { parseCsvRow } from '../../testutils/reference/csv.ts';
import { type Flags } from './flags.ts';
import { scanNotice } from './advice.ts';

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

it.each([
  ['alice --count', '2\n'],
  ['--count-by user', '2  alice\n1  =bob\\n\n1  (missing)\n'],
  ['--count-by user -n 1', '2  alice\n1  (missing)\n'],
  ['--count-by user --format csv', `count,value\r\n2,"alice"\r\n1,"'=bob\n"\r\n1,\r\n`],
  ['help OR 007 --count-by user --format ndjson', '{"count":1,"value":"alice"}\n{"count":1,"value":null}\n'],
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
      [12, 'version', 'event'],
      [12, '4', 'help'],
    ]);
    await expect(verifyFile(out, {}, log.vkey)).rejects.toMatchObject({ code: 'bad-request' });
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
  withLog(async (log) => {
    const path = join(log.directory, 'saved');
    expect(await search(log, ['alice', '--save', path])).toMatchObject({ out: '', exitCode: 0 });
    expect(await runQed(['verify', path, '--trust', log.vkey])).toMatchObject({ exitCode: 0 });
    const earlier = readFileSync(path, 'utf8');
    const writer = createClient({ endpoints: [log.url], apiKey: API_KEY, trust: 'none' });
    for (let i = 0; i < 30; i++) await writer.add(String(i).padEnd(200_000));
    const failing: Transport = async (...request) => {
      const response = await fetchTransport()(...request);
      const hasStarted = readdirSync(log.directory).length > 1 || readFileSync(path, 'utf8') !== earlier;
      return hasStarted ? { ...response, status: 400 } : response;
    };
    expect((await search(log, ['--system', '--save', path], failing)).exitCode).not.toBe(0);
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
    for (const flag of ['--follow', '--save=file', '--cursor=file', '--post=http://127.0.0.1:1'])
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
    expect(err).toMatch(/^Verify: INCOMPLETE: (.*\n)+ {2}1 withheld event could not be searched$/m);
    expect(exitCode).toBe(2);
  }),
);

it('estimates a long scan, and mentions --quick where it helps', () => {
  const status = { notice: 'Scanning up to 10000000 events.', total: 10_000_000 };
  const notice = (flags = {}) => scanNotice(status, { query: ['denied'], ...flags } as Flags);
  expect(notice()).toMatch(/^Scanning .* about 2 to 11 minutes\.\n.*\n {2}qed search denied --quick$/);
  expect(notice({ system: true }) + notice({ save: 'file' })).not.toContain('--quick');
  expect(notice({ quick: true })).toContain('--quick cannot shorten it');
});
