// Mostly sources that lie. agents/auditor/replay-matrix.test.ts has the violations of a log.
import { forgedEvents } from '../../../testutils/adversarial/forgeries/forged-events.ts';
import { withTime } from '../../../testutils/adversarial/forgeries/forged-log.ts';
import { replayAll, sourceOf } from '../../../testutils/fixtures/log-source.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { erasureOf, retention } from '../../../testutils/fixtures/replay-inputs.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { openReplica, type AuditReplica } from './audit-replica.ts';
import { readEvent } from './events.ts';
import { type LogSource } from './log-source.ts';

const event = payloadRequest(['event']);

let replica: AuditReplica;
beforeEach(async () => {
  replica = await openReplica({ hash });
});
afterEach(() => replica.close());

it.each([
  ['headers', 'header-missing', 'cannot read the header of version 0'],
  ['payloads', 'payloads-unavailable', 'cannot read payloads from version 0: empty response'],
] as const)(
  'does not ask again after an empty page of %s, which could go on for ever',
  async (part, code, message) => {
    const honest = await sourceOf(signedLog([event]));
    let requests = 0;
    const items = (from: number, to: number) =>
      requests++ === 0 ? Promise.resolve([]) : honest[part]!.items(from, to);
    const source = { ...honest, [part]: { items } };
    await expect(replayAll(source, replica)).rejects.toMatchObject({ code, message });
    expect(await replayAll(source, replica)).toBe(1);
  },
);

it.each([
  ['payload', signedLog([event]).state.stored.get(0)],
  ['tombstone', { erasedBy: 1 }],
])('rejects a %s beside an event that stores none, or ignores it in a copy', async (_, item) => {
  const honest = await sourceOf(signedLog([[event.eventDigests]]));
  const source = { ...honest, payloads: { items: () => Promise.resolve([item]) } };
  await expect(replayAll(source, replica, { rejectsExtraItems: true })).rejects.toMatchObject({
    code: 'payload-mismatch',
    message: 'version 0 has a payload or tombstone, but its event stores none',
  });
  expect(await replayAll(source, replica)).toBe(1);
});

it('rejects a replayed entry that is served again with a date that would permit its erasure', async () => {
  const systemPayload = retention({ minimumAgeMs: 60_000 }).events![0]!;
  const log = forgedEvents(signedLog([retention(), event, erasureOf(1)]), { 0: { systemPayload } });
  await replayAll({ ...(await sourceOf(log, 2)), payloads: undefined }, replica);
  const source = await sourceOf(log);
  const entries: LogSource['entries'] = async (from, to) =>
    from === 1 ? withTime(await source.entries(1, 2), 1) : source.entries(from, to);
  await expect(replayAll({ ...source, entries }, replica)).rejects.toMatchObject({
    code: 'history-mismatch',
    message: 'the entry at version 1 does not match the signed root',
  });
  await expect(replayAll(source, replica)).rejects.toThrow('minimum age');
});

it('rejects a signed but malformed header in an event that is read by itself', async () => {
  const source = await sourceOf(forgedEvents(signedLog([event, event]), { 1: { header: { writer: '?' } } }));
  expect(await readEvent(source, hash, 0)).toMatchObject({ version: 0 });
  await expect(readEvent(source, hash, 1)).rejects.toMatchObject({
    code: 'log-invalid',
    message: 'the header at version 1 is malformed',
  });
});

it('names a false link and the expected one, and stops before its batch', async () => {
  const labelled = payloadRequest(['event'], { labels: [['a']] });
  const log = forgedEvents(signedLog([labelled, labelled]), { 1: { link: { position: 0, previous: 0 } } });
  await expect(replayAll(await sourceOf(log), replica)).rejects.toMatchObject({
    code: 'chain-broken',
    message: 'a link of version 1 has position 0 instead of position 1 after version 0',
  });
  expect(replica.size).toBe(1);
});
