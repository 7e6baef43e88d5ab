// The commands that verify an event or a file.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { createClient } from '../../src/client/index-node.ts';
import { treeOf } from '../../src/client/save.ts';
import { fetchTransport } from '../../src/client/transport/transport.ts';
import { concat, encodeHex, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { nativeHash } from '../../src/core/crypto/hash-node.ts';
import { blind, eventDigestOf, type TenantKey } from '../../src/core/protocol/tenant.ts';
import { splitView } from '../../src/core/verify/evidence/evidence.ts';
import { continueTrust } from '../../src/core/verify/trust.ts';
import { ForgedHyperTree, forgeries } from '../../testutils/adversarial/forgeries/forged-hyper-tree.ts';
import { logTransport } from '../../testutils/fakes/log-transport.ts';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import {
  API_KEY,
  useMemoryServer,
  withMemoryServer,
  type MemoryServer,
} from '../../testutils/fixtures/memory-server.ts';
import { runClient, runCommand, runQed } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { clientCommand } from './client.ts';

it('names the members of --json as the SDK does, and prints no tenant key', () =>
  withMemoryServer(async ({ url, vkey, directory }) => {
    async function verify(result: { save: () => Promise<string> }): Promise<unknown> {
      const path = join(directory, 'saved.json');
      writeFileSync(path, await result.save());
      return JSON.parse((await runClient(['verify', path, '--vkey', vkey, '--json'])).out);
    }
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
    const added = await client.add('public');
    const { version } = await client.add('paid', { tenant: 'acme', labels: ['a'] });
    expect(await verify(added)).toMatchObject({ time: added.time, writer: added.writer });
    expect(await verify(await client.membership('public'))).toMatchObject({
      exists: true,
      version: added.version,
      queryVersion: version,
      eventDigest: encodeHex(added.eventDigest),
    });
    expect(await verify(await client.incremental(0, version))).toMatchObject({ start: 0, end: version });

    const found = client.findByLabel('a', { tenant: 'acme', keepProof: true });
    for await (const event of found) expect(event.payload).toEqual(encodeUtf8('paid'));
    expect(await verify(found)).toMatchObject({
      ...found.proven,
      query: [['a']],
      tenant: 'acme',
      eventCount: 1,
      events: [{ payload: 'paid', payloadStatus: 'present' }],
    });
  }));

it('exits with 0 for an absent event only without --must-exist', () =>
  withMemoryServer(async ({ url, vkey, directory }) => {
    const run = (...args: string[]) => runClient([...args, '-e', url, '--vkey', vkey, '-k', API_KEY]);
    await run('add', '--event', 'logged');
    for (const [event, required] of Object.entries({ logged: 0, absent: 2 })) {
      const saved = join(directory, `${event}.json`);
      await run('membership', '--event', event, '--save', saved);
      for (const command of [['membership'], ['verify'], ['verify', saved]]) {
        const plain = await run(...command, '--event', event);
        const strict = await run(...command, '--event', event, '--must-exist');
        expect([command, plain.exitCode, strict.exitCode]).toEqual([command, 0, required]);
        expect(strict.out).toBe(plain.out);
        expect(strict.err.includes('The event is absent')).toBe(required !== 0);
      }
    }
    const absent = join(directory, 'absent.json');
    for (const args of [[absent], [absent, absent, '--event', 'absent', '--compare', url]])
      expect(await run('verify', ...args, '--must-exist')).toMatchObject({
        exitCode: 64,
        err: expect.stringContaining('--must-exist needs one event') as string,
      });
    expect((await run('membership', '--event', 'absent', '--must-exist', '--no-verify')).exitCode).toBe(2);
  }));

describe('membership', () => {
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
        expect(await run('membership', '--event-digest', digest, '--tenant', tenant)).toMatchObject({
          exists,
        });

      const file = join(directory, 'proof.json');
      const query = ['--event-digest', blinded, '--tenant', 'acme'];
      const tlog = join(directory, 'proof.tlog');
      await run('membership', ...query, '--save', file, '--save-tlog-proof', tlog);
      const key = ['--tenant-key', '0'.repeat(32), '--vkey', vkey];
      for (const path of [file, tlog]) {
        await run('verify', path, '--event-digest', blinded);
        expect((await runClient(['verify', path, ...query, ...key])).exitCode).toBe(2);
      }
      const other = ['--event-digest', plain, '--tenant', 'acme', ...key];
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
      // Another tenant key would also explain another digest.
      expect((await verify('--event', 'paid', ...withKey)).exitCode).toBe(2);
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
      const query = ['--event-digest', encodeHex(blinded), '--tenant', 'acme'];
      const online = await runClient(['membership', ...query, '-e', url, '--vkey', vkey, '-k', API_KEY]);
      expect([online.exitCode, online.err]).toEqual([2, expect.stringContaining('outside tenant "acme"')]);

      const file = join(directory, 'absence.json');
      await run(
        'membership',
        '--event-digest',
        encodeHex(blind(nativeHash, blinded, tenant)),
        '--save',
        file,
      );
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
      const backdated = client.membership({ payload: 'paid', version }, { tenant });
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
        // The denied query cannot confirm the tenant key either.
        expect((await denied.membership('absent')).verdict.status).toBe('partial');

        const file = join(directory, 'proof.json');
        const tlog = join(directory, 'proof.tlog');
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

      const event = join(directory, 'event');
      const proof = join(directory, 'proof.json');
      writeFileSync(event, input);
      const log = ['-e', url, '--vkey', vkey];
      await runClient([
        'membership',
        '--event-digest',
        encodeHex(nativeHash.digest(input)),
        '--save',
        proof,
        ...log,
      ]);
      for (const command of [['membership'], ['verify', proof]]) {
        const { exitCode, err } = await runClient([...command, '--file', event, ...log]);
        expect([exitCode, err]).toEqual([2, expect.stringContaining('blinding input')]);
      }
    }));
});

describe('reports', () => {
  const withLog = useMemoryServer();

  function qed({ directory, url, vkey }: MemoryServer, line: string) {
    const words = line.split(' ').map((word) => word.replace('DIR', directory));
    return runQed([...words, '-e', url, '-k', API_KEY, '--trust', vkey], {
      network: { transport: fetchTransport() },
    });
  }

  beforeEach(() => withLog(({ directory }) => rm(join(directory, 'proof'), { force: true })));

  async function report(log: MemoryServer, flags = '') {
    const { exitCode } = await qed(log, `verify DIR/proof --report DIR/report.html${flags}`);
    return { exitCode, html: readFileSync(`${log.directory}/report.html`, 'utf8') };
  }

  beforeAll(() =>
    withLog(async (log) => expect((await qed(log, 'add <b>paid --label a:1')).exitCode).toBe(0)),
  );

  it.each([
    [
      'search paid',
      /verdict partial">Partly verified: 1 event is authentic; others may be missing[^]*Query[^]*&lt;b&gt;paid/,
    ],
    [
      'search label:a:1',
      /1 event of the default tenant, with the label &quot;a:1&quot;, as of[^]*&lt;b&gt;paid/,
    ],
    ['search --system', /of the log, as of .* No event is missing[^]*&lt;b&gt;paid/],
    ['add personal', /Logged at version[^]*Event digest/],
    ['erase --query personal --reason r17 --yes', /1 logged erasure[^]*r17[^]*credential local:default/],
  ])('reports the proof of %s', (command, expected) =>
    withLog(async (log) => {
      await qed(log, `${command} --save DIR/proof`);
      const { exitCode, html } = await report(log);
      expect(html).toMatch(expected);
      expect([exitCode, html.includes('verdict verified')]).toEqual([0, command !== 'search paid']);
    }),
  );

  it('replaces an earlier report, without events, unless the file is verified', () =>
    withLog(async (log) => {
      async function outcome(flags?: string) {
        const { exitCode, html } = await report(log, flags);
        return [exitCode, /"verdict (\w+)"/.exec(html)![1], html.includes('<pre>')];
      }
      await qed(log, 'search paid --save DIR/proof');
      expect(await outcome()).toEqual([0, 'partial', true]);
      expect(await outcome(' --query paid')).toEqual([2, 'incomplete', false]);
      const path = `${log.directory}/proof`;
      writeFileSync(path, readFileSync(path, 'utf8').replace('<b>paid', '<b>owed'));
      expect(await outcome()).toEqual([1, 'failed', false]);
      expect((await qed(log, 'verify DIR/proof --report DIR/no/report.html')).exitCode).toBe(1);
      expect((await qed(log, 'verify DIR/proof --report DIR/proof')).err).toContain('not an HTML file');
    }));

  it.each(['DIR', 's3://bucket/log', 'http://log:8800'])('names qed audit for %s', (target) =>
    withLog(async (log) => expect((await qed(log, `verify ${target}`)).err).toContain('qed audit')),
  );
});

// qed verify after the key of a file was revoked.
describe('a revoked key', () => {
  function logOf(events: string, seed: number) {
    const log = logTransport({ seed, origin: `example.org/log/${seed}` });
    for (const event of events) log.log(event);
    return {
      ...log,
      client: createClient({ endpoints: ['http://log.example'], trust: log.vkey, transport: log.transport }),
    };
  }

  const current = logOf('abcde', 2);
  const old = logOf('abc', 1);
  const memberships = () =>
    Promise.all([logOf('ab', 1).client.membership('b'), logOf('xb', 1).client.membership('b')]);

  /** Returns the exit code, and the text of the file afterwards. */
  const verify = (text: string, flags: readonly string[], isRevoked = true) =>
    withTempDir(async (directory) => {
      const file = join(directory, 'file');
      const trust = join(directory, 'trust');
      writeFileSync(file, text);
      const cut = treeOf(await old.client.snapshot());
      writeFileSync(trust, continueTrust(old.vkey, current.trust.log, cut, isRevoked));
      const options = { configHome: directory, network: { transport: current.transport } };
      const { exitCode } = await runCommand(
        clientCommand,
        ['client', 'verify', file, '--trust', trust, ...flags],
        options,
      );
      return { exitCode, text: readFileSync(file, 'utf8') };
    });

  it.each(['save', 'saveTlogProof'] as const)('refreshes only an honest result of %s', async (save) => {
    const [honest, forged] = await memberships();
    const text = await honest[save]();
    const forgery = await forged[save]();
    expect(await verify(text, ['--event=b'], false)).toEqual({ exitCode: 0, text });
    expect(await verify(text, ['--event=b'])).toEqual({ exitCode: 2, text });
    const refreshed = await verify(text, ['--event=b', '--refresh']);
    expect(refreshed.exitCode).toBe(0);
    expect(await verify(refreshed.text, ['--event=b'])).toEqual(refreshed);
    expect(await verify(forgery, ['--event=b', '--refresh'])).toEqual({ exitCode: 1, text: forgery });
  });

  it('accepts evidence under an unrevoked past key, but never as the proof of an event', async () => {
    const [honest, forged] = await memberships();
    const text = JSON.stringify(
      splitView(old.trust.log, honest.signedSnapshot.checkpoint, forged.signedSnapshot.checkpoint),
    );
    expect((await verify(text, [], false)).exitCode).toBe(0);
    expect((await verify(text, ['--event=b'], false)).exitCode).toBe(2);
    expect((await verify(text, [])).exitCode).toBe(2);
  });
});
