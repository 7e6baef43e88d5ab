import { type Transport } from '../../src/client/transport/transport.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { status } from './status.ts';

const ROLES: Record<string, string> = { 18100: 'auditor', 18200: 'monitor', 18300: 'publisher' };

function run(running: readonly string[], ...flags: string[]) {
  const transport: Transport = (_method, url) => {
    const role = ROLES[new URL(url).port]!;
    if (!running.includes(role))
      return Promise.reject(Object.assign(new Error('refused'), { code: 'ECONNREFUSED' }));
    const verified = { version: 7, checkpoint: 'a signed note' };
    const bytes = Buffer.from(JSON.stringify({ role, health: 'ready', verified }));
    return Promise.resolve({ status: 200, headers: {}, bytes });
  };
  return runCommand(status, ['status', ...flags], { network: { transport } });
}

it('requires all three roles by default', async () => {
  expect((await run(['auditor', 'monitor', 'publisher'])).exitCode).toBe(0);
  const { err, exitCode } = await run(['auditor', 'publisher']);
  expect(exitCode).toBe(2);
  expect(err).toMatch(/^http:\/\/127.0.0.1:18200: cannot reach an agent.*\n.*--agent-endpoint\.\n$/);
});

it('shows the verified version without its signed note', async () => {
  expect((await run(['auditor'])).out).toMatch(/^ {2}verified {2}version 7$/m);
});

it('requires exactly the named agents', async () => {
  const exitCode = async (list: string) => (await run(['publisher'], '--agent-endpoint', list)).exitCode;
  expect(await exitCode('127.0.0.1:18300')).toBe(0);
  expect(await exitCode('127.0.0.1:18200,127.0.0.1:18300')).toBe(2);
});
