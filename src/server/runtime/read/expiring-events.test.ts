import { withApi } from '../../../../testutils/fixtures/api-client.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { setRetention } from '../../administration/retention/service.ts';
import { mayHaveExpiringEvents } from './expiring-events.ts';

it('finds an expiring event after many others, and assumes one beyond its limit', () =>
  withApi({}, async ({ node, state }) => {
    await node.writer.add(payloadRequest(Array.from({ length: 600 }, (_, n) => `kept ${n}`)));
    const { version } = await setRetention(node, { lifetimeMs: 3_600_000 });
    await node.writer.add(payloadRequest(['expiring']));
    const upTo = (to: number, limit?: number) =>
      mayHaveExpiringEvents(state, node.reader, { tenant: undefined, from: 0, to }, limit);
    expect([await upTo(version), await upTo(version + 1), await upTo(version, 500)]).toEqual([
      false,
      true,
      true,
    ]);
  }));
