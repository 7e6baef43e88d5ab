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

it.each([600, 3_000])("reads the same headers for one tenant beside %i of others' events", (count) =>
  withApi({}, async ({ node, state }) => {
    await node.writer.add(payloadRequest(['kept'], { tenants: ['acme'] }));
    for (let added = 0; added < count; added += 600)
      await node.writer.add(payloadRequest(Array.from({ length: 600 }, (_, n) => `other ${added + n}`)));
    const loads = jest.spyOn(state.entries, 'loadHeaders');
    expect(await mayHaveExpiringEvents(state, node.reader, { tenant: 'acme', from: 0, to: Infinity })).toBe(
      false,
    );
    expect(loads.mock.calls.filter(([versions]) => versions.length > 100)).toHaveLength(1);
  }),
);
