import { API_KEY, withMemoryServer } from '../../../testutils/fixtures/memory-server.ts';
import { type BulkOptions } from '../../client/append/append.ts';
import { createClient } from '../../client/index-node.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { findChunk } from './find-chunk.ts';

const payloads = ['one', 'two'].map(encodeUtf8);
const SENT = { payloads, labels: [['a'], []], tenants: [undefined, 'acme'], sendPayloads: true };

function findAfter(logged: BulkOptions, { sentAt = (): number => 0, hasReceipt = false } = {}) {
  return withMemoryServer(async ({ url, vkey }) => {
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
    await client.addBulk(payloads, logged);
    return findChunk(client, { ...SENT, sentAt: sentAt(), after: -1, hasReceipt });
  });
}

it('finds a chunk with labels and several tenants', async () => {
  const found = await findAfter({ labels: SENT.labels, tenants: SENT.tenants });
  expect(found).toMatchObject({ versionFirst: 1, versionLast: 2 });
});

it("reports a tenant's first chunk as absent, although no event confirms its tenant key yet", () =>
  withMemoryServer(async ({ url, vkey }) => {
    const options = { endpoints: [url], trust: vkey, apiKey: API_KEY };
    const admin = createClient(options);
    await admin.add('other', { tenant: 'globex' });
    const client = createClient({ ...options, tenant: await admin.tenantKey('acme') });
    const sent = { ...SENT, tenants: [undefined, undefined], sentAt: 0, after: -1, hasReceipt: false };
    expect(await findChunk(client, sent)).toBeUndefined();
  }));

it('does not accept the same payloads without their labels', async () => {
  await expect(findAfter({ tenants: SENT.tenants })).rejects.toThrow('cannot determine');
});

it('does not accept the same payloads with an additional label', async () => {
  const labels = [['a', 'forged'], []];
  await expect(findAfter({ labels, tenants: SENT.tenants })).rejects.toThrow('cannot determine');
});

it('does not accept the same digests with a label if none was sent', async () => {
  await withMemoryServer(async ({ url, vkey }) => {
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY, sendPayloads: false });
    await client.addBulk(payloads, { labels: [[], ['forged']] });
    const sent = { payloads, labels: [[], []], tenants: [undefined, undefined], sendPayloads: false };
    const found = findChunk(client, { ...sent, sentAt: 0, after: -1, hasReceipt: true });
    await expect(found).rejects.toThrow('cannot determine');
  });
});

it('does not accept another event in the place of a repeated one', () =>
  withMemoryServer(async ({ url, vkey }) => {
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
    await client.addBulk(['two', 'one', 'other']);
    const sent = { payloads, labels: [[], []], tenants: [undefined, undefined], sendPayloads: true };
    const found = findChunk(client, { ...sent, sentAt: 0, after: 0, hasReceipt: true });
    await expect(found).rejects.toThrow('cannot determine');
  }));

describe('events that are dated before the chunk was sent', () => {
  const logged = { labels: SENT.labels, tenants: SENT.tenants };
  const sentAt = () => Date.now() + 1_000;

  it('may be from an earlier run if the size of the log may have been replayed', async () => {
    await expect(findAfter(logged, { sentAt })).rejects.toThrow('may repeat earlier events');
  });

  it('are accepted within the clock skew if they follow a receipt', async () => {
    const found = await findAfter(logged, { sentAt, hasReceipt: true });
    expect(found).toMatchObject({ versionFirst: 1, versionLast: 2, verdict: { status: 'verified' } });
  });
});

it("is incomplete without a receipt, because the log's clock may be ahead", async () => {
  const logged = { labels: SENT.labels, tenants: SENT.tenants };
  const found = await findAfter(logged, { sentAt: () => Date.now() - 60_000 });
  expect(found?.verdict.status).toBe('incomplete');
});
