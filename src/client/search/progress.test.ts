// The status of searches that are too long to run in a test.
import { logTransport } from '../../../testutils/fakes/log-transport.ts';
import { NATIVE } from '../../../testutils/fixtures/signed-log.ts';
import { openSession } from '../client.ts';
import { latest } from '../../verify/live/accept-snapshot.ts';
import { Progress } from './progress.ts';
import { readRequest } from './request.ts';

it.each([
  [99_999, undefined],
  [
    100_000,
    'Scanning up to 100000 events. To read fewer, select a tenant, or set a start time with "since".',
  ],
])('begins a scan of %i events with the notice %j', async (total, notice) => {
  const { log, trust, transport } = logTransport();
  log('a');
  const session = openSession({ endpoints: ['http://log.example'], trust, transport, primitives: NATIVE });
  const progress = new Progress(session, readRequest('theft', {}, 0));
  const scope = { scope: 'all tenants', isScopeEmpty: false, checks: [], owner: undefined };
  progress.begin({ ...scope, pinned: await latest(session), strategy: 'scan', total, pages: () => [] });
  expect(progress.status.notice).toBe(notice);
});
