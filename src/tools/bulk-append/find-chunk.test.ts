import { API_KEY, withTestServer } from '../../../testutils/fixtures/test-server.ts';
import { type BulkOptions } from '../../client/append.ts';
import { createClient } from '../../client/client.ts';
import { encodeUtf8 } from '../../crypto/encoding.ts';
import { findChunk } from './find-chunk.ts';

const payloads = ['one', 'two'].map(encodeUtf8);
const SENT = { payloads, labels: [['a'], []], tenants: [undefined, 'acme'], sendEvents: true };

function findAfter(logged: BulkOptions) {
  return withTestServer(async ({ url, vkey }) => {
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
    await client.addBulk(payloads, logged);
    return findChunk(client, { ...SENT, sentAt: 0, after: -1 });
  });
}

it('finds a chunk with labels and several tenants', async () => {
  const found = await findAfter({ labels: SENT.labels, tenants: SENT.tenants });
  expect(found).toMatchObject({ versionFirst: 1, versionLast: 2 });
});

it('does not accept the same payloads without their labels', async () => {
  await expect(findAfter({ tenants: SENT.tenants })).rejects.toThrow('cannot determine');
});
