import { hash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { editPages } from '../../testutils/reference/compact.ts';
import { runCommand, runQed } from '../../testutils/fixtures/run-client.ts';
import {
  API_KEY,
  useMemoryServer,
  withMemoryServer,
  type MemoryServer,
} from '../../testutils/fixtures/memory-server.ts';
import { rulesCommand } from '../rules/rules.ts';
import { exportedEntries } from '../../testutils/adversarial/exported.ts';
import { fieldOf } from '../../src/base/json.ts';
import { httpTransport } from '../../src/client/transport/transport-node.ts';
import { type Transport } from '../../src/client/transport/transport.ts';

const withEmptyLog = useMemoryServer();

function client({ url, vkey, directory }: MemoryServer, line: string, stdin?: Uint8Array) {
  const args = `${line} -e ${url} -k ${API_KEY} --vkey ${vkey}`.split(' ');
  return runQed(args, { stdin, configHome: join(directory, 'config') });
}

const search = ({ url, vkey }: MemoryServer, ...args: string[]) =>
  runQed(['search', ...args, '-e', url, '-k', API_KEY, '--trust', vkey]);

async function exportOf(log: MemoryServer): Promise<string> {
  const path = join(log.directory, 'saved');
  await search(log, '--system', '--save', path);
  return readFileSync(path, 'utf8');
}

async function eventsOf(log: MemoryServer): Promise<unknown[]> {
  return exportedEntries(await exportOf(log)).filter((entry) => fieldOf(entry, 'kind') === 0);
}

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
    await client(source, 'add --event digest --no-send-events');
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
