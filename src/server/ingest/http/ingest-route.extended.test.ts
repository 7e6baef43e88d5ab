// POST /ingest at its real size limits.
import { gzipSync } from 'node:zlib';
import { administrators, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { TENANT_NAME_BYTES_MAX } from '../../../core/protocol/tenant.ts';

const options = { api: { access: administrators('admin') } };
const ADMIN = { authorization: 'Bearer admin' };

it(
  'rejects gzip bombs and releases their memory',
  () =>
    withApi(options, async ({ app }) => {
      const headers = { ...ADMIN, 'content-encoding': 'gzip' };
      const statusOf = async (payload: Buffer) =>
        (await app.inject({ method: 'POST', url: '/ingest', payload, headers })).statusCode;
      const member = gzipSync(Buffer.alloc(1024 * 1024, '\n'));
      const bomb = Buffer.concat(Array.from({ length: 1024 }, () => member));
      for (let times = 0; times < 9; times++) expect(await statusOf(bomb)).toBe(413);
      expect(await statusOf(gzipSync(`${'x'.repeat(1_000_000)}\n`.repeat(3)))).toBe(200);
    }),
  30_000,
);

it(
  'fits the largest part in one record',
  () =>
    withApi(options, async ({ app }) => {
      const url = `/ingest?tenant=${'t'.repeat(TENANT_NAME_BYTES_MAX)}`;
      const response = await app.inject({
        method: 'POST',
        url,
        headers: ADMIN,
        payload: `${'x'.repeat(209)}\n`.repeat(10_001),
      });
      expect(response.json()).toEqual({ accepted: 10_001 });
    }),
  30_000,
);
