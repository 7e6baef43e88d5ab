import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatBoundCredential } from '../../src/client/bound-credential.ts';
import { TENANT_KEY_BYTES } from '../../src/protocol/tenant.ts';
import { withProcesses } from '../../testutils/e2e/harness/processes.ts';

it('accepts a bound credential as a gateway sends it, without its tenant suffix', () =>
  withProcesses(async ({ start }, directory) => {
    mkdirSync(join(directory, 'private/payloads/000'), { recursive: true });
    writeFileSync(join(directory, 'private/payloads/000/0'), 'payload');
    const secret = `qed_${'a'.repeat(43)}`;
    const whole = formatBoundCredential(secret, { name: 'acme', key: new Uint8Array(TENANT_KEY_BYTES) });
    const server = start(`archive serve ${directory} --with-events -k ${whole} --http-addr 127.0.0.1:0`);
    const [url] = await server.waitForOutput(/serves the archive \S+ at (\S+)/);
    const statusFor = async (key: string) =>
      (await fetch(`${url}/private/payloads/000/0`, { headers: { 'api-key': key } })).status;
    expect(await Promise.all([secret, whole, `${secret}b`].map(statusFor))).toEqual([200, 200, 401]);
  }));
