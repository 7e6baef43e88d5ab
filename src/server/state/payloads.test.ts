// Erasure, expiry and legal holds, and when the replicated log needs purging.
import { payloadRequest, recordBytes } from '../../../testutils/fixtures/records.ts';
import {
  append,
  erasureRequest,
  exportBatches,
  openState,
  retentionRequest,
  secretRequest,
  START,
} from '../../../testutils/fixtures/test-state.ts';
import { memoryDisk } from '../storage/memory.ts';
import { versionsFrom } from './payloads.ts';
import { type AppendRequest } from './request.ts';
import { type StateMachine } from './state-machine.ts';
import { headerAt } from './chains/chain.ts';

const HOUR = 3_600_000;

async function storedVersions({ payloads, balloon }: StateMachine): Promise<number[]> {
  return (await payloads.page(0, balloon.size, Infinity)).rows.map(({ version }) => version);
}

it.each([
  ['resubmitted record', 'erased'],
  ['resubmitted record', 'expired'],
  ['retried request', 'erased'],
  ['retried request', 'expired'],
])('purges the log after a %s only if its payload is %s', async (duplicate, gone) => {
  const log = await openState();
  const apply = (request: AppendRequest, nonce: number, time: number) =>
    log.applyAll([
      { index: log.position + 1, payload: recordBytes({ time, requests: [request] }, 0, nonce) },
    ]);
  const keyed = (byte: number) => payloadRequest([`${byte}`], { key: new Uint8Array(16).fill(byte) });
  await append(log, retentionRequest({ lifetimeMs: HOUR }));
  await apply(keyed(1), 1, START);
  await apply(keyed(2), 2, START + 2 * HOUR);
  if (gone === 'expired') await log.maintenance.expire(START + 2 * HOUR);
  else {
    await append(log, erasureRequest(1));
    await log.maintenance.removeErased();
  }
  expect(log.maintenance.needsPurge).toBe(true);
  log.maintenance.markPurged(log.maintenance.purgeGeneration!);

  const offset = duplicate === 'retried request' ? 10 : 0;
  await apply(keyed(2), offset + 2, START + 2 * HOUR);
  expect(log.maintenance.needsPurge).toBe(false);
  await apply(keyed(1), offset + 1, START);
  expect(log.maintenance.needsPurge).toBe(true);
  expect(await storedVersions(log)).toEqual([2]);
  await log.close();
});

it('erases only named, stored client events of its tenant, and keeps the first erasure', async () => {
  const disk = memoryDisk();
  let log = await openState(disk);
  await append(log, secretRequest);
  await append(log, payloadRequest(['x', 'x', 'x'], { tenants: [undefined, 'acme', 'other'] }));
  await append(log, payloadRequest(['x'], { events: undefined }));
  await append(log, payloadRequest(['x']));
  for (const tenant of [undefined, 'acme', undefined]) await append(log, erasureRequest(0, 4, tenant));
  await log.close();
  log = await openState(disk);
  expect(versionsFrom(0, 6).map((version) => log.payloads.erasedBy(version) ?? null)).toEqual([
    null,
    6,
    7,
    null,
    null,
    null,
  ]);
  expect(await storedVersions(log)).toEqual([3, 5]);
  expect(log.systemPayload(0)).toEqual(secretRequest.events![0]);
  expect(log.maintenance.needsPurge).toBe(true);
});

it('keeps held payloads past their expiry, until the hold is lifted', async () => {
  const log = await openState();
  await append(log, secretRequest);
  await append(log, retentionRequest({ lifetimeMs: HOUR }));
  await append(log, payloadRequest(['a', 'b'], { tenants: ['acme', undefined] }));
  await append(log, retentionRequest({ hold: true }, 'acme'));
  await log.maintenance.expire(START + HOUR - 1);
  expect(await storedVersions(log)).toEqual([2, 3]);
  await log.maintenance.expire(START + 2 * HOUR);
  expect(await storedVersions(log)).toEqual([2]);
  await append(log, retentionRequest({}, 'acme'));
  await log.maintenance.expire(START + 2 * HOUR);
  expect(await storedVersions(log)).toEqual([]);
});

it("does not examine the payloads of a longer lifetime again for another tenant's policy", async () => {
  const log = await openState();
  await append(log, secretRequest);
  await append(log, retentionRequest({ lifetimeMs: HOUR }));
  await append(log, payloadRequest(['a', 'b'], { tenants: ['acme', undefined] }));
  await append(log, retentionRequest({ keepUntil: START + 3 * HOUR }, 'acme'));
  await log.maintenance.expire(START + 2 * HOUR);
  expect(await storedVersions(log)).toEqual([2]);
  await append(log, retentionRequest({}, 'globex'));
  expect(log.maintenance.isExpiryDue(START + 2 * HOUR)).toBe(false);
  expect(log.maintenance.isExpiryDue(START + 3 * HOUR)).toBe(true);
});

it('deletes the payloads that had expired before a longer lifetime, also from a file that it covers in part', async () => {
  const log = await openState();
  await append(log, retentionRequest({ lifetimeMs: HOUR }));
  const later = START + HOUR / 2;
  for (const time of [START, later + 1, later + 3]) await append(log, payloadRequest([`${time}`]), time);
  await append(log, retentionRequest({ keepUntil: START + 9 * HOUR }), later + HOUR + 2);
  await log.maintenance.expire(START + 2 * HOUR);
  expect(await storedVersions(log)).toEqual([3]);
});

it('applies a hold that is logged while expiry is in progress', async () => {
  const log = await openState();
  await append(log, retentionRequest({ lifetimeMs: HOUR }));
  await append(log, payloadRequest(['a']));
  const expiring = log.maintenance.expire(START + 2 * HOUR);
  await append(log, retentionRequest({ hold: true }));
  await expiring;
  expect(await storedVersions(log)).toEqual([1]);
  await append(log, retentionRequest({}));
  await log.maintenance.expire(START + 2 * HOUR);
  expect(await storedVersions(log)).toEqual([]);
});

it('deletes only one file after the signal has aborted', async () => {
  const log = await openState();
  for (const hours of [1, 2, 3]) {
    await append(log, retentionRequest({ lifetimeMs: hours * HOUR }));
    await append(log, payloadRequest([`${hours}`]));
  }
  await log.maintenance.expire(START + 4 * HOUR, AbortSignal.abort());
  expect(await storedVersions(log)).toHaveLength(2);
  await log.maintenance.expire(START + 4 * HOUR);
  expect(await storedVersions(log)).toEqual([]);
});

it('never expires an erasure, so a new node can still import the log', async () => {
  const log = await openState();
  await append(log, retentionRequest({ lifetimeMs: HOUR }));
  for (const version of [1, 3]) {
    await append(log, payloadRequest(['same bytes']));
    await append(log, erasureRequest(version));
  }
  await append(log, payloadRequest(['expires']));
  await log.maintenance.expire(START + 2 * HOUR);
  expect(await storedVersions(log)).toEqual([]);
  expect([2, 4].map((version) => headerAt(log, version).expiresAt)).toEqual([0, 0]);
  const copy = await openState();
  await copy.importBatches(...(await exportBatches(log)));
  expect([1, 3].map(copy.payloads.erasedBy)).toEqual([2, 4]);
  // Expiry is judged after the import, when all holds are known.
  expect(await copy.payloads.missing(0, 10)).toEqual([5]);
});
