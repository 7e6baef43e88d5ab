// Reads of single events.
import { logTransport } from '../../testutils/fakes/log-transport.ts';
import { refusalOf } from '../../testutils/fixtures/refusal.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { createClient } from './client.ts';

it('does not rely on the index to say that a version is past the end of the log', async () => {
  const { log, trust, transport } = logTransport();
  log('only');
  const client = createClient({ endpoints: ['http://log.example'], trust, transport, primitives: NATIVE });
  expect((await client.event(0)).verified).toBe(true);
  expect(await refusalOf(() => client.event(1))).toBe('version-unknown: the log has no version 1');
});
