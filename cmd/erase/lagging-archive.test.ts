import { memoryObjectStore } from '../../testutils/fakes/memory-object-store.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { add, isReady, OPERATOR_KEY, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { eraseCommand } from './erase.ts';

it('reports a logged erasure that is not in the archive yet', () =>
  withTestCluster(async ({ start }) => {
    const server = await start('a', { archive: { store: memoryObjectStore(), everyMs: 3_600_000 } });
    await until('it is ready', () => isReady(server));
    await add(server, 'secret');
    const words = ['erase', '--version', '0', '--reason', 'on request', '--wait', '0', '-k', OPERATOR_KEY];
    const { out, err, exitCode } = await runCommand(eraseCommand, [
      ...words,
      '-e',
      server.addresses.httpAddr!,
    ]);
    expect(err).not.toContain('outcome-unknown');
    expect(out).toContain('Erased 1 of 1 payloads');
    expect(exitCode).toBe(2);
  }));
