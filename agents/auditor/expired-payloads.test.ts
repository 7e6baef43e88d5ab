import { EMPTY_VIEW, type RetentionPolicy } from '../../src/core/protocol/system-events/log-view.ts';
import { retentionEvent } from '../../src/core/protocol/system-events/retention.ts';
import { DEFAULT_TENANT_ID } from '../../src/core/protocol/tenant.ts';
import { type PrivateSource } from '../../src/server/archive/private-source.ts';
import { type AuditReplica } from '../../src/server/replay/audit-replica.ts';
import { memoryDisk, openMemoryStore } from '../../src/server/storage/memory.ts';
import { openExpiredPayloads } from './expired-payloads.ts';

const NOW = 1_000;
const tenantId = DEFAULT_TENANT_ID;
/** A source with no policies beyond the replica. */
const SOURCE = { tree: { size: 0 } } as PrivateSource;

function openReplica() {
  const replica = { store: openMemoryStore(memoryDisk()), size: 0, config: EMPTY_VIEW };
  function log(version: number, time: number, members: Partial<RetentionPolicy> = {}): void {
    const policy = { hold: false, lifetimeMs: 100, minimumAgeMs: 0, salt: new Uint8Array(16), ...members };
    replica.config = retentionEvent.apply!(policy, { version, time, tenantId }, replica.config);
    replica.size = version + 10;
  }
  const clock = jest.fn(() => NOW);
  return {
    log,
    clock,
    open: () => openExpiredPayloads(replica as unknown as AuditReplica, clock),
  };
}

it.each([
  [499, 'payload-withheld'],
  [500, undefined],
])('judges a hidden hold at %i by each period of events, also after a restart', async (heldAt, code) => {
  const { log, open } = openReplica();
  log(0, 0);
  log(10, 50, { keepUntil: 500, extensions: [{ until: 500 }] });
  const expired = open();
  // Only the first event has an extension, which the hold may continue. The second expires later.
  for (const event of [
    { version: 5, expiresAt: 100 },
    { version: 15, expiresAt: 200 },
  ])
    expect(await expired.isHeld({ ...event, tenantId }, SOURCE)).toBe(false);
  await expired.save();
  expect(expired.withheld()).toBeUndefined();
  log(20, heldAt, { hold: true });
  expect([expired.withheld()?.code, open().withheld()?.code]).toEqual([code, code]);
});

it('judges its rows again only after a new policy', async () => {
  const { log, open, clock } = openReplica();
  log(0, 0);
  const expired = open();
  await expired.isHeld({ version: 5, expiresAt: 100, tenantId }, SOURCE);
  expired.withheld();
  clock.mockClear();
  expect([expired.withheld(), clock.mock.calls.length]).toEqual([undefined, 0]);
});
