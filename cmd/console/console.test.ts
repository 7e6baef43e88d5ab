import { API_KEY, withMemoryServer, type MemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { runCommand, type RunResult } from '../../testutils/fixtures/run-client.ts';
import { consoleCommand } from './console.ts';

function run({ url, vkey }: MemoryServer, lines: readonly string[], ...flags: string[]): Promise<RunResult> {
  const args = ['console', '--endpoint', url, '--vkey', vkey, '-k', API_KEY, ...flags];
  return runCommand(consoleCommand, args, { stdin: Buffer.from(lines.join('\n')) });
}

it('runs lines in order and reports failures in the exit code', () =>
  withMemoryServer(async (log) => {
    const good = await run(log, ['add_log super test one', 'get_log 0', 'verify 0', 'find super']);
    expect(good.exitCode).toBe(0);
    expect(good.out.split('\n')).toMatchObject([
      'added as version 0',
      expect.stringContaining('{"key":"super","value":"test one"}'),
      `Checked signature: checkpoint of size 1, trusted key ${log.vkey}`,
      expect.stringMatching(/^Checked event: \w{64} is at version 0$/),
      'Checked payloads: 1 present, 0 erased, 0 expired, 0 withheld',
      'Not checked: witness quorum; freshness',
      'Verify: OK',
      expect.stringContaining('{"key":"super","value":"test one"}'),
      '1 event, verified, by the index',
      '',
    ]);
    const bad = await run(log, ['add_log', 'get_log x', 'nonsense', 'get_log 99', 'add_log a b']);
    expect(bad.exitCode).toBe(2);
    expect(bad.err.trim().split('\n')).toHaveLength(4);
    expect(bad.out).toContain('added as version');
  }));

it('says how to pass a missing key', () =>
  withMemoryServer(async ({ url, vkey }) => {
    const args = ['console', '--endpoint', url, '--vkey', vkey];
    const { err } = await runCommand(consoleCommand, args, { stdin: Buffer.from('add_log a b') });
    expect(err).toMatch(/needs an API key\n.*QED_API_KEY/);
  }));

it('adds equal lines as separate events', () =>
  withMemoryServer(async (log) => {
    const lines = Array.from({ length: 10 }, () => 'add_log same line');
    expect((await run(log, lines)).exitCode).toBe(0);
    expect((await run(log, ['find same'])).out).toContain('10 events, verified');
  }));

it('keeps the events of a tenant apart', () =>
  withMemoryServer(async (log) => {
    const { out, exitCode } = await run(log, ['add_log a b', 'find a'], '--tenant', 'acme');
    expect([exitCode, out]).toEqual([0, expect.stringContaining('[a tenant=acme writer=local:default]')]);
    expect((await run(log, ['find a'])).out).toBe('0 events, verified, by the index\n');
  }));

it('is incomplete on a log that drops payloads, unless it sends only digests', () =>
  withMemoryServer(
    async (log) => {
      const { err, exitCode } = await run(log, ['add_log a b']);
      expect([exitCode, err]).toEqual([2, expect.stringContaining('dropped the payload')]);
      expect((await run(log, ['add_log a b'], '--no-send-payloads')).exitCode).toBe(0);
    },
    { dropsPayloads: true },
  ));

it('describes the same node each time', () =>
  withMemoryServer((first) =>
    withMemoryServer(
      async (second) => {
        const { out } = await run(first, ['info', 'info', 'info'], '--endpoint', second.url);
        expect(out.match(/(?<= origin: ).*/g)).toEqual(Array(3).fill('example.org/log'));
      },
      { origin: 'example.org/other' },
    ),
  ));
