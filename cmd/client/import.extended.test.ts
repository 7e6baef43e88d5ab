import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createClient } from '../../src/client/client.ts';
import { programArgs } from '../../testutils/e2e/harness/programs.ts';
import { withForwardedSignal } from '../../testutils/fixtures/forwarded-signal.ts';
import { API_KEY, withTestServer } from '../../testutils/fixtures/test-server.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';

it.each([
  ['SIGTERM', {}],
  ['a forwarded SIGTERM', withForwardedSignal('SIGTERM')],
])('flushes an open pipe after a delay and on %s, but never an incomplete line', (_, env) =>
  withTestServer(async ({ url, vkey, directory }) => {
    const flags = ['--send-payloads', '-e', url, '-k', API_KEY, '--vkey', vkey];
    const child = spawn(process.execPath, [...programArgs('qed'), 'import', ...flags], {
      env: { ...process.env, ...env, XDG_CONFIG_HOME: directory },
      stdio: ['pipe', 'ignore', 'ignore'],
    });
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
    async function logged(): Promise<unknown[]> {
      const texts = [];
      for await (const { text } of client.list()) texts.push(text);
      return texts;
    }
    try {
      child.stdin.write('a\nb\n');
      await until('the lines are logged', async () => (await logged().catch(() => [])).length === 2, 60_000);
      await new Promise((resolve) => child.stdin.write('c\nincomplete', resolve));
      child.kill('SIGTERM');
      expect(await once(child, 'exit')).toEqual([EXIT_INCOMPLETE, null]);
      expect(await logged()).toEqual(['a', 'b', 'c']);
    } finally {
      child.kill('SIGKILL');
    }
  }),
);
