import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createClient } from '../../src/client/index-node.ts';
import { concat, encodeHex, encodeUtf8 } from '../../src/crypto/encoding.ts';
import { nativeHash } from '../../src/crypto/hash-node.ts';
import { blind, eventDigestOf, type TenantKey } from '../../src/protocol/tenant.ts';
import { ForgedHyperTree, forgeries } from '../../testutils/adversarial/forgeries/forged-hyper-tree.ts';
import { logTransport } from '../../testutils/fakes/log-transport.ts';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { runClient, runCommand } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { API_KEY, withMemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { clientCommand } from './client.ts';

/** A default-tenant event that has the digest of the tenant's event. */
const blindingInput = (event: string, { key }: TenantKey): Uint8Array =>
  concat(encodeUtf8('qed blinding v2\0'), key, nativeHash.digest(encodeUtf8(event)));

it("finds the displayed digest of a tenant's event, but only in that tenant", () =>
  withMemoryServer(async ({ url, vkey, directory }) => {
    async function run(...args: string[]): Promise<{ eventDigest: string; exists?: boolean }> {
      const ran = await runClient([...args, '--json', '-e', url, '--vkey', vkey, '-k', API_KEY]);
      expect(ran).toMatchObject({ exitCode: 0 });
      return JSON.parse(ran.out) as { eventDigest: string };
    }
    const { eventDigest: plain } = await run('add', '--event', 'public');
    const { eventDigest: blinded } = await run('add', '--event', 'paid', '--tenant', 'acme');
    for (const [digest, tenant, exists] of [
      [blinded, 'acme', true],
      [blinded, 'globex', false],
      [plain, 'acme', false],
    ] as const)
      expect(await run('membership', '--digest', digest, '--tenant', tenant)).toMatchObject({ exists });

    const [file, query] = [join(directory, 'proof.json'), ['--digest', blinded, '--tenant', 'acme']];
    const tlog = join(directory, 'proof.tlog');
    await run('membership', ...query, '--save', file, '--save-tlog-proof', tlog);
    const key = ['--tenant-key', '0'.repeat(32), '--vkey', vkey];
    for (const path of [file, tlog]) {
      await run('verify', path, '--digest', blinded);
      expect((await runClient(['verify', path, ...query, ...key])).exitCode).toBe(2);
    }
    const other = ['--digest', plain, '--tenant', 'acme', ...key];
    expect((await runClient(['verify', tlog, ...other])).exitCode).toBe(1);
  }));

it("does not report a tenant's saved proof as false if the tenant is omitted", () =>
  withMemoryServer(async ({ url, vkey, directory }) => {
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
    await client.add('paid', { tenant: 'acme' });
    const file = join(directory, 'proof.json');
    const verify = (...flags: string[]) => runClient(['verify', file, '--vkey', vkey, ...flags]);
    for (const event of ['paid', 'absent']) {
      writeFileSync(file, await (await client.membership(event, { tenant: 'acme' })).save());
      const { exitCode, err } = await verify('--event', event);
      expect([exitCode, err]).toEqual([2, expect.stringContaining('is for the tenant "acme"')]);
    }
    const withKey = ['--tenant', 'acme', '--tenant-key', encodeHex((await client.tenantKey('acme')).key)];
    expect((await verify('--event', 'absent', ...withKey)).exitCode).toBe(0);
    expect((await verify('--event', 'paid', ...withKey)).exitCode).toBe(1);
  }));

it('does not report a displayed digest as absent', () =>
  withMemoryServer(async ({ url, vkey, directory }) => {
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
    const run = async (...args: string[]): Promise<unknown> =>
      JSON.parse((await runClient([...args, '--json', '-e', url, '--vkey', vkey, '-k', API_KEY])).out);
    await client.add('first', { tenant: 'acme' });
    const tenant = await client.tenantKey('acme');
    // The operator logs the same digest in the default tenant first.
    await client.add(blindingInput('paid', tenant));
    await client.add('paid', { tenant: 'acme' });
    const blinded = eventDigestOf(nativeHash, encodeUtf8('paid'), tenant);
    const query = ['--digest', encodeHex(blinded), '--tenant', 'acme'];
    const online = await runClient(['membership', ...query, '-e', url, '--vkey', vkey, '-k', API_KEY]);
    expect([online.exitCode, online.err]).toEqual([2, expect.stringContaining('outside tenant "acme"')]);

    const file = join(directory, 'absence.json');
    await run('membership', '--digest', encodeHex(blind(nativeHash, blinded, tenant)), '--save', file);
    const offline = ['verify', file, ...query, '--tenant-key', encodeHex(tenant.key), '--vkey', vkey];
    expect(await runClient(offline)).toMatchObject({ exitCode: 64, out: '' });
  }));

it("does not accept a tenant's digest that was logged in another tenant", () =>
  withMemoryServer(async ({ url, vkey }) => {
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
    await client.add('first', { tenant: 'acme' });
    const tenant = await client.tenantKey('acme');
    const { version } = await client.add(blindingInput('paid', tenant));
    const query = ['--event', 'paid', '--tenant', 'acme', '-e', url, '--vkey', vkey, '-k', API_KEY];
    const { exitCode, err } = await runClient(['membership', ...query]);
    expect([exitCode, err]).toEqual([2, expect.stringContaining('outside tenant "acme"')]);
    // The earlier entry must not backdate the event.
    await client.add('paid', { tenant });
    const backdated = client.membership({ event: 'paid', version }, { tenant });
    expect(await codeOfPromise(backdated)).toBe('tenant-unproven');

    const { verdict } = await client.membership('first', { tenant });
    expect(verdict.checks.at(-1)).toMatchObject({ name: 'tenant', status: 'verified' });
    await client.addBulk(['a', 'b'], { tenant });
    expect((await client.memberships(['b', 'absent', 'first', 'a'], { tenant })).verified).toBe(true);
    expect(await codeOfPromise(client.memberships(['first', 'paid'], { tenant }))).toBe('tenant-unproven');
  }));

it('is incomplete without a query of its events', () =>
  withMemoryServer(
    async ({ url, vkey, directory }) => {
      const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
      await client.add('first', { tenant: 'acme' });
      const tenant = await client.tenantKey('acme');
      await client.add(blindingInput('never', tenant));
      const denied = createClient({ endpoints: [url], trust: vkey, tenant, allowIncomplete: true });
      const strict = createClient({ endpoints: [url], trust: vkey, tenant });
      await expect(strict.membership('never')).rejects.toMatchObject({ code: 'tenant-unproven' });
      await expect(strict.memberships(['never'])).rejects.toMatchObject({ code: 'tenant-unproven' });
      expect((await denied.memberships(['never'])).verdict.status).toBe('incomplete');
      expect((await denied.membership('absent')).verified).toBe(true);

      const [file, tlog] = [join(directory, 'proof.json'), join(directory, 'proof.tlog')];
      const query = ['--event', 'never', '--tenant', 'acme', '--tenant-key', encodeHex(tenant.key)];
      for (const command of [
        ['membership', '--save', file, '--save-tlog-proof', tlog],
        ['verify', file],
        ['verify', tlog],
      ]) {
        const { exitCode, out, err } = await runClient([...command, ...query, '-e', url, '--vkey', vkey]);
        expect([exitCode, out + err]).toEqual([2, expect.stringContaining('only a receipt or a query')]);
      }
    },
    { publicProofs: true },
  ));

it('saves no proof that contradicts the receipt of the added event', () =>
  withTempDir(async (directory) => {
    const { transport, vkey } = logTransport({}, new ForgedHyperTree(forgeries.ghost(0)));
    const file = join(directory, 'proof.json');
    const args = ['client', 'add', '--event', 'paid', '--save', file, '--vkey', vkey, '--no-discover'];
    const { err } = await runCommand(clientCommand, args, {
      network: { transport, now: () => 1_700_000_001_000 },
    });
    expect(err).toContain('contradicts its receipt');
    expect(existsSync(file)).toBe(false);
  }));

it("does not find the blinding input of a tenant's event in the default tenant", () =>
  withMemoryServer(async ({ url, vkey, directory }) => {
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
    await client.add('paid', { tenant: 'acme' });
    const input = blindingInput('paid', await client.tenantKey('acme'));
    expect(await codeOfPromise(client.membership(input))).toBe('tenant-unproven');
    expect(await codeOfPromise(client.memberships(['other', input]))).toBe('tenant-unproven');
    expect(await client.membership(concat(input, Uint8Array.of(0)), { tenant: null })).toMatchObject({
      exists: false,
    });

    const [event, proof] = [join(directory, 'event'), join(directory, 'proof.json')];
    writeFileSync(event, input);
    const log = ['-e', url, '--vkey', vkey];
    await runClient(['membership', '--digest', encodeHex(nativeHash.digest(input)), '--save', proof, ...log]);
    for (const command of [['membership'], ['verify', proof]]) {
      const { exitCode, err } = await runClient([...command, '--file', event, ...log]);
      expect([exitCode, err]).toEqual([2, expect.stringContaining('blinding input')]);
    }
  }));
