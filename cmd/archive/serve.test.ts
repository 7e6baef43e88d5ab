import { formatBoundCredential } from '../../src/core/verify/live/bound-credential.ts';
import { TENANT_KEY_BYTES } from '../../src/core/protocol/tenant.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { archiveCommand } from './archive.ts';

it.each([
  formatBoundCredential(`qed_${'a'.repeat(43)}`, { name: 'acme', key: new Uint8Array(TENANT_KEY_BYTES) }),
  `eyJh.${Buffer.from('{"exp":1}').toString('base64url')}.c`,
])('does not serve the events of all tenants to a bound key or a token (%#)', async (key) => {
  const { err, exitCode } = await runCommand(archiveCommand, [
    'archive',
    'serve',
    'none',
    '--trust=unused',
    '-k',
    key,
  ]);
  expect(err).toContain('not bound to a tenant');
  expect(exitCode).toBe(64);
});

it('serves nothing to other machines without a key or --public-proofs', async () => {
  const { err, exitCode } = await runCommand(
    archiveCommand,
    'archive serve none --trust=unused --http-addr :0'.split(' '),
  );
  expect([exitCode, err]).toEqual([64, expect.stringContaining('--public-proofs')]);
});
