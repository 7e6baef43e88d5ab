import { type Transport } from '../../src/client/transport/transport.ts';
import { jsonResponse, logTransport } from '../../testutils/fakes/log-transport.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { clientCommand } from './client.ts';

it.each(['get --version 0', 'incremental --start 0 --end 1'])(
  '%s exits with 2 if the entry that proves the batch is denied',
  async (command) => {
    const log = logTransport();
    log.log('a', 'b');
    const transport: Transport = (method, url, ...rest) =>
      url.includes('/events?')
        ? Promise.resolve(jsonResponse(403, { code: 'forbidden', message: 'denied' }))
        : log.transport(method, url, ...rest);
    const args = ['client', ...command.split(' '), '--vkey', log.vkey, '--no-discover'];
    const { exitCode, err } = await runCommand(clientCommand, args, {
      network: { transport, now: () => 1_700_000_001_000 },
    });
    expect([exitCode, err]).toEqual([2, expect.stringContaining('Could not check batch')]);
  },
);
