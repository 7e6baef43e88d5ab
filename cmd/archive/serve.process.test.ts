import { formatBoundCredential } from '../../src/client/bound-credential.ts';
import { TENANT_KEY_BYTES } from '../../src/protocol/tenant.ts';
import { withProcesses } from '../../testutils/e2e/harness/processes.ts';

it.each([
  formatBoundCredential(`qed_${'a'.repeat(43)}`, { name: 'acme', key: new Uint8Array(TENANT_KEY_BYTES) }),
  `eyJh.${Buffer.from('{"exp":1}').toString('base64url')}.c`,
])('does not serve the events of all tenants to a bound key or a token (%#)', (key) =>
  withProcesses(async ({ start }, directory) => {
    const server = start(`archive serve ${directory} --with-events -k ${key} --http-addr 127.0.0.1:0`);
    await server.waitForOutput(/(not bound to a tenant)/);
    expect(await server.ended).toBe(64);
  }),
);
