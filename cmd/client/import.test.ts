import { hash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { QedError } from '../../src/core/base/errors.ts';
import { fieldOf } from '../../src/core/base/json.ts';
import { createClient } from '../../src/client/index-node.ts';
import { httpTransport } from '../../src/client/transport/transport-node.ts';
import { type Transport } from '../../src/client/transport/transport.ts';
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { waitOutOutages } from '../../src/delivery/import/wait-out.ts';
import { exportedEntries } from '../../testutils/adversarial/exported.ts';
import { jsonResponse } from '../../testutils/fakes/log-transport.ts';
import { skipBackoff } from '../../testutils/fakes/skip-backoff.ts';
import {
  API_KEY,
  useMemoryServer,
  withMemoryServer,
  type MemoryServer,
} from '../../testutils/fixtures/memory-server.ts';
import { runCommand, runQed } from '../../testutils/fixtures/run-client.ts';
import { editPages } from '../../testutils/reference/compact.ts';
import { rulesCommand } from '../rules/rules.ts';

const withEmptyLog = useMemoryServer();

function client({ url, vkey, directory }: MemoryServer, line: string, stdin?: Uint8Array) {
  const args = `${line} -e ${url} -k ${API_KEY} --vkey ${vkey}`.split(' ');
  return runQed(args, { stdin, configHome: join(directory, 'config') });
}

const search = ({ url, vkey }: MemoryServer, ...args: string[]) =>
  runQed(['search', ...args, '-e', url, '-k', API_KEY, '--trust', vkey]);

async function exportOf(log: MemoryServer): Promise<string> {
  const path = join(log.directory, 'saved');
  rmSync(path, { force: true });
  await search(log, '--system', '--save', path);
  return readFileSync(path, 'utf8');
}

async function eventsOf(log: MemoryServer): Promise<unknown[]> {
  return exportedEntries(await exportOf(log)).filter((entry) => fieldOf(entry, 'kind') === 0);
}

it('refuses a binary file whose first line is text, unless the format is given', () =>
  withMemoryServer(async (log) => {
    const path = join(log.directory, 'library.a');
    writeFileSync(path, '!<arch>\n\0\0\0\x01');
    const { err, exitCode } = await client(log, `import ${path}`);
    expect([exitCode, err]).toEqual([2, expect.stringContaining('binary')]);
    expect((await client(log, `import ${path} --format text`)).out).toContain('versions 0 to 1');
  }));

it('says that it takes a CSV file as plain text', () =>
  withMemoryServer(async (log) => {
    const path = join(log.directory, 'audit.CSV');
    writeFileSync(path, 'user,action\nalice,login\n');
    const { out, err } = await client(log, `import ${path} --timeout 1m`);
    expect(out).toContain('Added 2 events');
    expect(err).toContain('CSV is imported as plain text');
  }));

it('after a lost response, advises --resume and not an idempotency key, which it does not take', () =>
  withMemoryServer(async ({ url, vkey, directory }) => {
    const input = join(directory, 'input');
    writeFileSync(input, 'one\ntwo\n');
    const args = `import ${input} -e ${url} -k ${API_KEY} --vkey ${vkey}`.split(' ');
    const configHome = join(directory, 'config');
    const transport: Transport = async (method, ...rest) => {
      const response = await httpTransport(method, ...rest);
      if (!rest[0].includes('/events') || method !== 'POST') return response;
      throw Object.assign(new Error('socket hang up'), { code: 'ECONNRESET' });
    };
    const { err } = await runQed([...args, '--timeout', '1'], { configHome, network: { transport } });
    expect(err).toMatch(/may or may not have been logged.*continue with --resume/s);
    expect(err).not.toContain('idempotency');
    expect((await runQed([...args, '--resume'], { configHome })).out).toContain('versions 0 to 1');
  }));

it('imports a directory, and resumes after an invalid record without duplicates', () =>
  withMemoryServer(async (log) => {
    const input = join(log.directory, 'input');
    mkdirSync(join(input, 'a'), { recursive: true });
    writeFileSync(join(input, 'a', 'trail'), gzipSync('{"Records":[{"n": 1},{"n":2},{"n":3}]}'));
    writeFileSync(join(input, 'b'), 'same\r\nsame');
    writeFileSync(join(input, 'c'), '{}\n{x}\n');
    symlinkSync('b', join(input, 'current'));
    symlinkSync('..', join(input, 'a', 'up'));
    writeFileSync(join(input, '.hidden'), 'hidden');
    const failed = await client(log, `import ${input} --chunk 2`);
    expect(failed.exitCode).toBe(2);
    expect(failed.err).toContain('/c: record 2');
    expect(failed.err).toContain('The first 4 events of the input are logged.');
    expect(existsSync(/another endpoint, add --progress-file (\S+)/.exec(failed.err)![1]!)).toBe(true);
    expect(await eventsOf(log)).toHaveLength(4);

    writeFileSync(join(input, 'c'), '{}\n');
    expect((await client(log, `import ${input}`)).exitCode).toBe(64);
    const resumed = await client(log, `import ${input} --resume`);
    expect(resumed.exitCode).toBe(0);
    expect(resumed.err).toContain(
      'OK: receipts for the last 2 events\n  not checked: the receipts for 4 events of an earlier run',
    );
    expect((await client(log, `import ${input} --resume`)).exitCode).toBe(64);
    const invalid = join(log.directory, 'invalid.json');
    writeFileSync(invalid, '[{');
    const early = await client(log, `import ${invalid} --format json`);
    expect(early.err).toContain(invalid);
    expect(early.err).not.toContain('--resume');
    expect(early.err).not.toMatch(/^ +$/m);
    expect(await eventsOf(log)).toMatchObject(
      ['{"n": 1}', '{"n":2}', '{"n":3}', 'same', 'same', '{}'].map((event) => ({ event })),
    );
  }));

it.each([
  ['an empty file name', ''],
  ['standard input among files', 'FILE -'],
])('rejects %s', (_, names) =>
  withEmptyLog(async ({ url, vkey, directory }) => {
    const file = join(directory, 'input');
    writeFileSync(file, 'a\n');
    const args = `import -e ${url} -k ${API_KEY} --vkey ${vkey} ${names.replace('FILE', file)}`;
    const before = process.cwd();
    process.chdir(directory);
    const { exitCode } = await runQed(args.split(' ')).finally(() => process.chdir(before));
    expect(exitCode).toBe(64);
  }),
);

it('keeps requests below the body limit when escaping doubles their size', () =>
  withMemoryServer(async (log) => {
    const lines = Buffer.from(`${'"'.repeat(750_000)}\n`.repeat(3));
    expect((await client(log, 'import -', lines)).out).toContain('Added 3 events');
  }));

it('imports an export with its tenants and given labels', () =>
  withMemoryServer(async (source) => {
    await runCommand(rulesCommand, ['rules', 'set', 'n=/n', '--endpoint', source.url, '-k', API_KEY]);
    await client(source, 'add --event {"n":1} --label given');
    await client(source, 'add --event two\nlines --tenant acme --label own');
    await client(source, 'add --event digest --no-send-payloads');
    const text = await exportOf(source);
    await withMemoryServer(async (log) => {
      expect(
        (
          await client(
            log,
            'import --format export',
            Buffer.from(editPages(text, (page) => page.replace('lines', 'limes'))),
          )
        ).exitCode,
      ).toBe(1);
      expect((await client(log, 'import --format export --tenant globex', gzipSync(text))).err).toContain(
        'of the tenant acme',
      );
      // As plain records, the tenant's payloads and key would be logged in the default tenant.
      const csv = (await search(source, '--format=csv')).out;
      const reformatted = [
        csv,
        csv.replaceAll(',', ';'),
        text.replace(/.*\n/, ''),
        text.replaceAll(/^\{/gm, '{\n'),
      ];
      for (const other of reformatted)
        expect((await client(log, 'import', Buffer.from(other))).err).toContain('a reformatted export');
      // The author of a log file must not choose tenants by imitating an export.
      expect((await client(log, 'import', gzipSync(text))).err).toContain('specify --format export');
      expect((await client(log, 'import --format export', Buffer.from('{}'))).exitCode).toBe(2);
      const { err, exitCode } = await client(log, 'import --format export', gzipSync(text));
      expect(err).toContain('2 system, 1 missing');
      expect(exitCode).toBe(2);
      expect(await eventsOf(log)).toMatchObject([
        { event: '{"n":1}', labels: ['given'] },
        { event: 'two\nlines', labels: ['own'], tenant: { name: 'acme' } },
      ]);
    });
  }));

it('reports and imports an event whose label names were too long to list', () =>
  withMemoryServer(async (log) => {
    await runCommand(rulesCommand, ['rules', 'set', 'a=/n', 'b=/n', '--endpoint', log.url, '-k', API_KEY]);
    await client(log, `add --label given --event {"n":"${'x'.repeat(150_000)}"}`);
    for (const query of [['label:given'], []]) {
      const { out, err } = await search(log, ...query, '--verbose');
      expect(out).toContain('[(label names missing)');
      expect(out + err).toMatch(/^Not checked: .*label names of 1 large event/m);
    }
    expect((await search(log, '--format=ndjson')).out).toContain('"labelsMissing":true');
    const { out, err, exitCode } = await client(
      log,
      'import --format export',
      Buffer.from(await exportOf(log)),
    );
    expect(out).toMatch(/^Added 1 event: version \d+$/m);
    expect([err, exitCode]).toEqual([expect.stringContaining('without labels'), 2]);
  }));

it('suggests rules that fit the records, unless the log has rules', () =>
  withMemoryServer(async (log) => {
    async function hintFor(record: object) {
      const { err, exitCode } = await client(log, 'import', Buffer.from(JSON.stringify(record)));
      expect(exitCode).toBe(0);
      return /qed rules set (.*)/.exec(err)?.[1];
    }
    const time = '2026-03-01T12:00:00Z';
    expect(await hintFor({ eventSource: 's3', eventName: 'Get', eventTime: time })).toBe(
      '--preset cloudtrail',
    );
    expect(await hintFor({ '$(reboot)': time, '@timestamp': time })).toBe('--date date=/@timestamp');
    expect(await hintFor({ time: 'noon' })).toBeUndefined();
    await client(log, 'rules set n=/n');
    expect(await hintFor({ time })).toBeUndefined();
  }));

it('adds the text of an argument unchanged', () =>
  withMemoryServer(async (log) => {
    const texts = ['007', '1.50', '0x10', '"quoted"', 'false', 'a=b'];
    for (const text of texts) await client(log, `add ${text}`);
    for (const line of ['add two words', 'add a --event b'])
      expect((await client(log, line)).exitCode).toBe(64);
    expect(await eventsOf(log)).toMatchObject(texts.map((event) => ({ event })));
  }));

it('sends smaller chunks, in order, if the log refuses the labels of a chunk', () =>
  withMemoryServer(async (log) => {
    const rules = Array.from({ length: 15 }, (_, i) => ({ name: `r${i}`, pointer: '/list', type: 'value' }));
    const headers = { 'api-key': API_KEY, 'content-type': 'application/json' };
    await fetch(`${log.url}/rules`, { method: 'POST', headers, body: JSON.stringify({ rules }) });
    const list = Array.from({ length: 16 }, (_, i) => i);
    const lines = Array.from({ length: 417 }, (_, id) => JSON.stringify({ id, list }));
    const input = join(log.directory, 'input');
    writeFileSync(input, lines.join('\n'));
    expect((await client(log, `import ${input}`)).out).toContain('Added 417 events: versions 1 to 417');
    for (const at of [0, 208, 209, 416]) {
      const logged = await (await fetch(`${log.url}/events/${at + 1}`, { headers })).text();
      expect(logged).toContain(hash('sha256', lines[at]!));
    }
  }));

it('splits a chunk again until the log accepts it', () =>
  withMemoryServer(async (log) => {
    let refusals = 0;
    const transport: Transport = (...request) => {
      const events =
        Buffer.from(request[3] ?? [])
          .toString()
          .match(/line-\d/g) ?? [];
      if (events.length <= 3) return httpTransport(...request);
      refusals += 1;
      return Promise.resolve(jsonResponse(413, { code: 'batch-too-large', message: 'too many labels' }));
    };
    const lines = Array.from({ length: 9 }, (_, i) => `line-${i}`);
    const input = join(log.directory, 'input');
    writeFileSync(input, lines.join('\n'));
    const { out } = await runQed(['import', input, '-e', log.url, '-k', API_KEY], { network: { transport } });
    expect(out).toContain('Added 9 events: versions 0 to 8');
    expect(refusals).toBeGreaterThan(1);
    expect(await eventsOf(log)).toMatchObject(lines.map((event) => ({ event })));
  }));

it.each([
  { sender: 'the same API key', change: {}, exitCode: 0, verdict: 'OK' },
  { sender: 'another API key', change: { sentBy: 'another key' }, exitCode: 2, verdict: 'INCOMPLETE' },
  { sender: 'a much earlier run', change: { sentAt: 1 }, exitCode: 2, verdict: 'INCOMPLETE' },
])('ends with $verdict after --resend repeats a request of $sender', ({ change, exitCode, verdict }) =>
  withMemoryServer(async ({ directory, url }) => {
    const progress = join(directory, 'progress');
    const args = ['import', '--chunk', '2', '--progress-file', progress, '-e', url, '-k', API_KEY];
    const stdin = encodeUtf8('a\nb\nc\n');
    const transport: Transport = async (method, target, ...rest) => {
      const response = await httpTransport(method, target, ...rest);
      return target.includes('/events') ? jsonResponse(500, {}) : response;
    };
    await runQed([...args, '--timeout', '30'], { stdin, network: { ...skipBackoff(Date.now), transport } });
    const saved = JSON.parse(readFileSync(progress, 'utf8')) as object;
    writeFileSync(progress, JSON.stringify({ ...saved, ...change }));

    const resumed = await runQed([...args, '--resume', '--resend'], { stdin });
    expect(resumed.out + resumed.err).toContain(`Verify: ${verdict}`);
    expect(resumed.err.includes('versions 0 to 1 may be duplicated')).toBe(exitCode === 2);
    expect(resumed.exitCode).toBe(exitCode);
  }),
);

it('warns of duplicates if --resend has to split the request', () =>
  withMemoryServer(async ({ directory, url }) => {
    const args = ['import', '--progress-file', join(directory, 'progress'), '-e', url, '-k', API_KEY];
    const stdin = encodeUtf8('a\nb\nc\n');
    const failing: Transport = (method, target, ...rest) =>
      target.includes('/events')
        ? Promise.resolve(jsonResponse(500, {}))
        : httpTransport(method, target, ...rest);
    await runQed([...args, '--timeout', '30'], {
      stdin,
      network: { ...skipBackoff(Date.now), transport: failing },
    });

    let appends = 0;
    const transport: Transport = (method, target, ...rest) =>
      target.includes('/events') && appends++ === 0
        ? Promise.resolve(jsonResponse(413, { code: 'batch-too-large', message: 'too many labels' }))
        : httpTransport(method, target, ...rest);
    const resumed = await runQed([...args, '--resume', '--resend'], { stdin, network: { transport } });
    expect(resumed.err).toContain('events 1 to 3 of the input may be duplicated');
    expect(resumed.out + resumed.err).toContain('Verify: INCOMPLETE');
    expect(resumed.exitCode).toBe(2);
  }));

// Imports from a pipe through an outage that is longer than the retention of idempotency keys.
describe('an outage', () => {
  const OUTAGE_MS = 12 * 60_000;
  /** Three chunks. The second repeats a line of its own, and one of the first. */
  const INPUT = encodeUtf8('a\nb\nc\nd\nd\na\ne\n');

  /** How the outage begins: at the start of the command, or with the second chunk. */
  type Fault = 'down at first' | 'refused' | 'request lost' | 'response lost';

  async function importThrough(fault: Fault, { mayRead = true, flags = [] as string[] } = {}) {
    const realNow = Date.now;
    const clock = skipBackoff(realNow);
    const now = (): number => Math.floor(clock.now());
    const sleep: typeof clock.sleep = (...args) =>
      now() - realNow() > 2 * OUTAGE_MS ? Promise.reject(new Error('still waiting')) : clock.sleep(...args);
    let downUntil = fault === 'down at first' ? now() + OUTAGE_MS : 0;
    /** The appends that have reached the log. */
    let appends = 0;
    const failure = (code: string) => Object.assign(new Error(code), { code });
    const transport: Transport = async (method, url, ...rest) => {
      if (now() < downUntil) throw failure('ECONNREFUSED');
      if (!mayRead && url.includes('/proofs/membership'))
        return jsonResponse(403, { code: 'forbidden', message: 'the API key may only append' });
      const isAppend = method === 'POST' && url.includes('/events');
      const isFaulty = isAppend && appends === 1 && downUntil === 0;
      if (isFaulty) downUntil = now() + OUTAGE_MS;
      if (isFaulty && fault !== 'response lost')
        throw failure(fault === 'refused' ? 'ECONNREFUSED' : 'ECONNRESET');
      if (isAppend) appends += 1;
      const response = await httpTransport(method, url, ...rest);
      if (isFaulty) throw failure('ECONNRESET');
      return response;
    };
    // The log's clock skips the waits too.
    Date.now = now;
    return withMemoryServer(async ({ url, vkey }) => {
      const args = ['import', '--format', 'text', '--chunk', '3', '-e', url, '-k', API_KEY, ...flags];
      const result = await runQed(args, { stdin: INPUT, now, network: { transport, now, sleep } });
      const { snapshot } = await createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY }).snapshot();
      return { ...result, appends, events: snapshot.version + 1 };
    }).finally(() => (Date.now = realNow));
  }

  it.each<Fault>(['down at first', 'refused', 'request lost', 'response lost'])(
    'logs each line once, without relying on an old idempotency key: %s',
    async (fault) => {
      const { err, ...result } = await importThrough(fault);
      expect(err).toMatch(/waiting until the log is available.*available again/s);
      expect(err).not.toMatch(/Warning|earlier run/);
      expect(result).toMatchObject({ exitCode: 0, appends: 3, events: 7 });
    },
  );

  it.each<[Fault, boolean]>([
    ['refused', false],
    ['response lost', false],
    ['request lost', true],
  ])(
    'resends with an append-only key, and is incomplete if that may duplicate: %s',
    async (fault, mayDuplicate) => {
      const { err, ...result } = await importThrough(fault, { mayRead: false });
      expect(result).toMatchObject({ exitCode: mayDuplicate ? 2 : 0, events: 7 });
      expect(err.includes('Warning: versions 3 to 5 may be duplicated')).toBe(mayDuplicate);
      expect(result.out + err).toMatch(mayDuplicate ? /Verify: INCOMPLETE/ : /Verify: OK/);
    },
  );

  it('exits with 2 after a possible duplicate, even with --no-verify', async () => {
    const result = await importThrough('request lost', { mayRead: false, flags: ['--no-verify'] });
    expect(result).toMatchObject({ exitCode: 2, events: 7 });
  });

  it('gives up after an explicit --timeout', async () => {
    const { err, ...result } = await importThrough('refused', { flags: ['--timeout', '30'] });
    expect(result).toMatchObject({ exitCode: 2, events: 3 });
    expect(err).toContain('The first 3 events of the input are logged.');
  });

  it.each([
    ['unreachable', AbortSignal.abort()],
    ['unauthorized', new AbortController().signal],
    ['receipt-mismatch', new AbortController().signal],
    ['outcome-unknown', new AbortController().signal],
  ] as const)('does not wait after a stop, or for a failure that is no outage: %s', async (code, stop) => {
    const error = new QedError(code, 'failed');
    const waitOut = waitOutOutages(
      stop,
      () => undefined,
      () => Promise.reject(new Error('waited')),
    );
    await expect(waitOut(() => Promise.reject(error))).rejects.toBe(error);
  });
});
