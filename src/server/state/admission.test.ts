// The headers that requests receive, and the requests that are rejected.
import { applyRecord, idOf, payloadRequest, recordBytes } from '../../../testutils/fixtures/records.ts';
import {
  append,
  erasureRequest,
  exportBatches,
  openState,
  retentionRequest,
  saltedRequest,
  secretRequest,
  START,
} from '../../../testutils/fixtures/test-state.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { labelDigest } from '../../core/protocol/labels.ts';
import { requestSaltKey, saltsOf } from '../../core/protocol/salt.ts';
import { eventDigestOf, tenantFromSecret } from '../../core/protocol/tenant.ts';
import { memoryDisk, openMemoryStore } from '../storage/memory.ts';
import { rowKey } from '../storage/numbered-rows.ts';
import { headerAt } from './chains/chain.ts';
import { type AppendRequest } from './request.ts';

const key = new Uint8Array(16).fill(1);
const acme = tenantFromSecret(hash, new Uint8Array(32).fill(7), 'acme');

it('rejects an erasure whose scope is missing, or exceeds the named versions', async () => {
  const log = await openState();
  await append(log, payloadRequest(['a', 'b']));
  const scope = { covered: [0, 1], referencedTime: START };
  expect((await append(log, { ...erasureRequest(0), scope })).reason).toContain('does not name');
  const payload = recordBytes({ time: START, requests: [erasureRequest(0)] }, log.count);
  await log.applyAll([{ index: log.position + 1, payload }]);
  expect([log.count, log.balloon.size, log.payloads.erasedBy(0)]).toEqual([3, 2, undefined]);
});

it('applies the logged secret, policy and rules after a restart', async () => {
  const disk = memoryDisk();
  const first = await openState(disk);
  await append(first, secretRequest);
  await append(first, retentionRequest({ lifetimeMs: 5000 }));
  const rules = [{ name: 'user', pointer: '/user', type: 'value' }];
  await append(first, saltedRequest('rules', { rules, tenant: 'acme' }, 'acme'));
  await first.close();
  const log = await openState(disk);
  expect(log.view).toEqual(first.view);
  const text = '{"user":"alice"}';
  const request = payloadRequest([text, text, text], {
    key,
    writer: 'app',
    tenants: ['acme', undefined, 'acme'],
    labels: [['a'], ['a'], ['a']],
  });
  await append(log, request);
  const link = { position: 1, previous: 3 };
  expect(headerAt(log, 5)).toEqual({
    salt: saltsOf(hash, requestSaltKey(hash, request.seed, key), 2, 1),
    tenantId: acme.id,
    stored: true,
    expiresAt: START + 5000,
    writer: 'app',
    link,
    given: [{ ...link, labelDigest: labelDigest(hash, 'a', acme) }],
    derived: [{ ...link, labelDigest: labelDigest(hash, 'user:alice', acme) }],
  });
  expect(log.balloon.entry(5).eventDigest).toEqual(eventDigestOf(hash, encodeUtf8(text), acme));
  expect(await log.payloads.read([4, 5])).toMatchObject([
    { labels: ['a'] },
    { labels: ['a', 'user:alice'], tenant: 'acme' },
  ]);
  await append(log, payloadRequest([text], { tenants: ['acme'], events: [null] }));
  const unparsed = [{ labelDigest: labelDigest(hash, 'qed:unparsed', acme) }];
  expect(headerAt(log, 6)).toMatchObject({ stored: false, expiresAt: 0, derived: unparsed });
  expect(log.payloads.has(6)).toBe(false);
});

it('rejects a named tenant before the secret, for good and without affecting other requests', async () => {
  const log = await openState();
  const named = payloadRequest(['a'], { tenants: ['acme'] });
  const payload = recordBytes({ time: START, requests: [named] });
  await log.applyAll([{ index: 1, payload }]);
  expect(log.find(idOf(payload), [named])?.outcomes[0]?.reason).toContain('no tenant secret');
  const { outcomes } = await applyRecord(log, 2, { time: START, requests: [named, payloadRequest(['b'])] });
  expect(outcomes).toMatchObject([{ kind: 'rejected' }, { kind: 'logged', versionFirst: 0 }]);
  await append(log, secretRequest);
  await log.applyAll([{ index: 4, payload }]);
  expect(await append(log, secretRequest)).toMatchObject({ kind: 'rejected' });
  expect(await append(log, named)).toMatchObject({ kind: 'logged', versionFirst: 2 });
});

it('reports why an erasure is rejected', async () => {
  const log = await openState();
  await append(log, payloadRequest(['a']));
  await append(log, retentionRequest({ minimumAgeMs: 1000 }));
  expect((await append(log, erasureRequest(0), START + 999)).reason).toContain('minimum age');
  expect((await append(log, erasureRequest(2), START + 1000)).kind).toBe('rejected');
  await append(log, retentionRequest({ hold: true }));
  expect((await append(log, erasureRequest(0), START + 1000)).reason).toContain('hold');
  expect([log.balloon.size, log.payloads.has(0)]).toEqual([3, true]);
  await append(log, retentionRequest({ hold: false }));
  expect((await append(log, erasureRequest(0), START + 1000)).kind).toBe('logged');
});

it('scopes idempotency keys to the credential, and binds them to the whole request', async () => {
  const log = await openState();
  await append(log, secretRequest);
  const request = payloadRequest(['a'], { key, writer: 'app', labels: [['ab', 'c']] });
  await append(log, request);
  const original = { kind: 'repeated', versionFirst: 1, count: 1, seed: request.seed };
  for (const same of [{ seed: new Uint8Array(16) }, { events: [null] }, { tenants: [undefined] }])
    expect(await append(log, { ...request, ...same })).toEqual(original);
  for (const other of [{ events: undefined }, { tenants: ['acme'] }, { labels: [['a', 'bc']] }])
    expect(await append(log, { ...request, ...other })).toEqual({
      kind: 'conflict',
      versionFirst: 1,
      count: 1,
    });
  expect(await append(log, { ...request, writer: 'other' })).toMatchObject({
    kind: 'logged',
    versionFirst: 2,
  });
});

describe('a system event', () => {
  const payload = secretRequest.events![0]!;

  it('cannot be imitated by a client event with the same payload', async () => {
    const forged = await openState();
    const honest = await openState();
    await append(forged, payloadRequest([payload]));
    await append(honest, secretRequest);
    expect([forged.systemPayload(0), honest.systemPayload(0)]).toEqual([undefined, payload]);
    expect(forged.view.tenantSecret).toBeUndefined();
  });

  it.each<[string, Partial<AppendRequest>]>([
    ['no payload', { events: undefined }],
    ['the payload of another kind', { kind: KIND.retention }],
    ['an unassigned kind', { kind: 2 }],
    ['a label', { labels: [['user:alice']] }],
    ['an idempotency key', { key }],
  ])('is not appended with %s', async (_name, change) => {
    const log = await openState();
    const requests = [{ ...secretRequest, ...change }];
    await log.applyAll([{ index: 1, payload: recordBytes({ time: START, requests }) }]);
    expect(log.balloon.size).toBe(0);
  });

  it('must accompany the imported batch that contains it', async () => {
    const peer = await openState();
    const log = await openState();
    await append(peer, secretRequest);
    const [batches] = await exportBatches(peer);
    const other = saltedRequest('tenant-secret', { secret: '08'.repeat(32) }).events![0]!;
    for (const given of [new Map<number, Uint8Array>(), new Map([[0, other]]), new Map([[1, payload]])])
      await expect(log.importBatches(batches, given)).rejects.toMatchObject({ code: 'proof-malformed' });
    await log.importBatches(batches, new Map([[0, payload]]));
    expect(log.view).toEqual(peer.view);
  });
});

it('does not open with a modified system event', async () => {
  const disk = memoryDisk();
  const log = await openState(disk);
  await append(log, secretRequest);
  await log.close();
  const store = openMemoryStore(disk);
  const value = store.get(rowKey(0x79, 0))!;
  value[value.length - 3]! ^= 1;
  await store.write([{ type: 'put', key: rowKey(0x79, 0), value }]);
  await store.close();
  await expect(openState(disk)).rejects.toMatchObject({ code: 'store-corrupt' });
});
