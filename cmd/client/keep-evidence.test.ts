// Stages a dispute with the commands of the customer's page, and only a tenant's credentials.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createClient } from '../../src/client/index-node.ts';
import { API_KEY, withMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { playDispute, REMOVED_ACTION } from '../../testutils/fixtures/dishonest-operator.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { verifySavedFile } from '../../src/web/verifier/verify-file.ts';
import { parseBoundCredential } from '../../src/core/verify/live/bound-credential.ts';
import { parseTrust } from '../../src/core/verify/trust.ts';

const page = readFileSync(join(import.meta.dirname, '../../docs/guides/keep-evidence.md'), 'utf8');
const commands = Array.from(page.matchAll(/^ *qed (.*)$/gm), ([, line]) => line!);
const [save = '', compareExports = '', compare = '', prove = ''] = commands.map((line) =>
  line.replace(/"?kept-(?:\$\(date \+%F\)|[\d-]+)\.ndjson"?/, 'kept.ndjson'),
);

/** Logs these actions as the operator, and returns the customer's API key. */
async function operate({ url, vkey }: MemoryServer, ...actions: string[]): Promise<string> {
  const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
  for (const action of actions) await client.record({ tenant: 'acme', action, actor: { id: 'u1' } });
  const key = ['key', 'create', 'reader', '--tenant', 'acme', '--scope', 'read'];
  return (await runQed([...key, '-e', url, '--trust', vkey, '-k', API_KEY])).out.trim();
}

function customerIn(directory: string) {
  return async (line: string, url?: string, key?: string) => {
    const args = line
      .split(' ')
      .map((word) =>
        /^\w+\.\w+$/.test(word) ? join(directory, word) : word.replace('"$QED_ENDPOINT"', url!),
      );
    const environment = [...(url ? ['-e', url] : []), ...(key ? ['-k', key] : [])];
    const { exitCode, out, err } = await runQed([...args, ...environment], { configHome: directory });
    return [exitCode, (out + err).replace(/\s+/g, ' ')] as const;
  };
}

const saying = (exitCode: number, text: string) => [exitCode, expect.stringContaining(text) as string];

it.each([
  ['an export', save],
  ['a feed', 'search --trust trust.txt --format ndjson --cursor feed.cursor'],
])('lets a customer prove a rewrite with %s', (_name, keep) =>
  withTempDir(async (directory) => {
    expect(commands).toHaveLength(4);
    const run = customerIn(directory);
    const oldKey = await withMemoryServer(async (log) => {
      const key = await operate(log, 'user.login', 'money.sent');
      writeFileSync(join(directory, 'trust.txt'), log.vkey);
      if (keep === save) expect((await run(save, log.url, key))[0]).toBe(0);
      else {
        const args = keep.split(' ').map((word) => (word.includes('.') ? join(directory, word) : word));
        writeFileSync(
          join(directory, 'kept.ndjson'),
          (await runQed([...args, '-e', log.url, '-k', key])).out,
        );
      }
      for (const given of [key, undefined])
        expect(await run(compare, log.url, given)).toEqual(saying(0, 'the log extends the file'));
      return key;
    });
    await withMemoryServer(async (log) => {
      const newKey = await operate(log, 'user.login', 'user.logout', 'user.login');
      for (const given of [oldKey, newKey, undefined])
        expect(await run(compare, log.url, given)).toEqual(saying(1, `Evidence is in ${directory}`));
    });
    for (const given of [oldKey, undefined])
      expect(await run(prove, undefined, given)).toEqual(saying(0, ' PROVEN: the log misbehaved'));
  }),
);

it('names a removed event from two exports', () =>
  withTempDir(async (directory) => {
    const { older, newer, keys } = await playDispute('a longer rebuilt log');
    const files = { 'march.ndjson': older, 'april.ndjson': newer, 'trust.txt': keys[0]! };
    for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
    expect(await customerIn(directory)(compareExports)).toEqual(saying(1, REMOVED_ACTION));
  }));

it('needs no command or technical term before its details', () => {
  expect(page.split('\n## Details')[0]).not.toMatch(/version|payload|checkpoint|```/i);
});

it('has no command that replaces the file of an earlier day', () => {
  const written = Array.from(page.matchAll(/(?:--save|>) (\S.*)$/gm), ([, name]) => name);
  expect(written).toEqual(['"kept-$(date +%F).ndjson"', '"feed-$(date +%F).ndjson"']);
});

it('quotes what the offline verifier says of evidence', () => {
  const verifier = readFileSync(join(import.meta.dirname, '../../src/web/verifier/verify-file.ts'), 'utf8');
  expect(verifier).toContain(`'${/verifier.* says \*\*(.+?)\*\*/.exec(page)?.[1]}'`);
});

it('does not blame a genuine file for the new tenant key of a rebuilt log', () =>
  withTempDir(async (directory) => {
    const run = customerIn(directory);
    const newKey = await withMemoryServer((log) => operate(log, 'user.login'));
    await withMemoryServer(async (log) => {
      const key = await operate(log, 'user.login');
      writeFileSync(join(directory, 'trust.txt'), log.vkey);
      await run(save, log.url, key);
      await run('add paid --tenant acme --trust trust.txt --save-receipt receipt.json', log.url, API_KEY);
      await run('client membership --event absent --trust trust.txt --save absent.json', log.url, key);
      const verdicts = {
        'kept.ndjson': 'Verify: OK',
        'receipt.json --event paid': 'Verify: OK',
        // A saved absence holds no event that confirms the tenant key.
        'absent.json --event absent': 'Verify: PARTIAL',
      };
      for (const [file, verdict] of Object.entries(verdicts)) {
        const verify = `verify ${file} --trust trust.txt`;
        expect(await run(verify, undefined, key)).toEqual(saying(0, verdict));
        for (const line of [verify, `${verify} --compare ${log.url}`])
          expect(await run(line, undefined, newKey)).toEqual(saying(2, 'another tenant key'));
        expect(await run(`${verify} --tenant globex --tenant-key ${'0'.repeat(32)}`)).toEqual(
          saying(1, 'FAILED'),
        );
      }
      const { tenant } = parseBoundCredential(newKey);
      const text = readFileSync(join(directory, 'kept.ndjson'), 'utf8');
      const shown = await verifySavedFile(text, parseTrust(log.vkey), Date.now(), { tenant });
      expect(shown).toMatchObject({ tone: 'warn', verdict: { status: 'incomplete' }, events: [] });
    });
  }));
