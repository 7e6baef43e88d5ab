// The errors of qed start, and the files of qed generate.
import { once } from 'node:events';
import { readFileSync, statSync } from 'node:fs';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openIdentity } from '../../src/node/startup/identity.ts';
import { directory, useStartFixture, runHere } from './start.suite.ts';

useStartFixture();

it('ignores unrelated QED_ variables', async () => {
  const out = join(directory, 'key.pem');
  expect(await runHere(['generate', 'keypair', '-o', out], { QEDITOR: 'vim', QED: 'yes' })).toMatchObject({
    code: 0,
  });
});

describe('reports errors with hints', () => {
  const rows: { name: string; args: string[]; code: number; reports: string }[] = [
    { name: 'an unknown flag', args: ['--nothing'], code: 64, reports: 'nothing' },
    { name: 'an invalid level', args: ['-l', 'loud'], code: 64, reports: 'loud' },
    { name: 'an invalid address', args: ['--http-addr', '8800'], code: 64, reports: '--http-addr' },
    {
      name: 'all interfaces without a key',
      args: ['--http-addr', ':0'],
      code: 64,
      reports: '--allow-unauthenticated',
    },
    {
      name: 'a missing key file',
      args: ['-y', '/nowhere/key'],
      code: 1,
      reports: 'qed generate keypair, or ssh-keygen',
    },
    {
      name: 'a certificate without its key',
      args: ['--tls-cert', 'x'],
      code: 64,
      reports: 'qed generate certs',
    },
    {
      name: 'a missing certificate',
      args: ['--tls-cert', 'x', '--tls-key', 'y'],
      code: 64,
      reports: '--tls-cert: x cannot be read',
    },
    {
      name: 'an invalid join address',
      args: ['--join-addr', ':8700,x'],
      code: 64,
      reports: '--join-addr: "x"',
    },
    {
      name: 'a WAL directory above the data',
      args: ['--raftpath', tmpdir()],
      code: 64,
      reports: '--raftpath',
    },
    { name: 'an invalid host', args: ['--advertise-host', 'a/b'], code: 64, reports: '--advertise-host' },
    {
      name: 'joining itself',
      args: ['--mgmt-addr', '127.0.0.1:18719', '--join-addr', ':18719'],
      code: 64,
      reports: 'this node itself',
    },
    {
      name: 'a missing configuration',
      args: ['--config', '/nowhere.json'],
      code: 64,
      reports: '/nowhere.json',
    },
    {
      name: 'a CORS origin with a path',
      args: ['--cors-origin', 'https://a.example,https://b.example/page'],
      code: 64,
      reports: '--cors-origin: "https://b.example/page"',
    },
    {
      name: 'an embedding origin with a wildcard',
      args: ['--embed-origin', 'https://a.example', '--embed-origin', 'https://*.example'],
      code: 64,
      reports: '--embed-origin: "https://*.example"',
    },
  ];
  for (const { name, args, code, reports } of rows) {
    it(name, async () => {
      const outcome = await runHere(['start', '-p', join(directory, 'data'), ...args]);
      expect(outcome).toMatchObject({ code, errors: expect.stringContaining(reports) as string });
      expect(outcome.errors).not.toContain('    at ');
    });
  }

  it('a port that is in use', async () => {
    const taken = net.createServer().listen(0, '127.0.0.1');
    await once(taken, 'listening');
    const { port } = taken.address() as net.AddressInfo;
    const outcome = await runHere([
      'start',
      '-p',
      join(directory, 'data'),
      '--http-addr',
      `127.0.0.1:${port}`,
    ]);
    expect(outcome.code).toBe(1);
    expect(outcome.errors).toContain(`--http-addr: 127.0.0.1:${port} is already in use`);
    taken.close();
  });
});

describe('qed generate', () => {
  it('generates a key that qed start accepts, without overwriting', async () => {
    const key = join(directory, 'key.pem');
    const env = { QED_KEY_PASSPHRASE: 'a passphrase of some length' };
    expect(
      await runHere(['generate', 'keypair', '-o', key, '--origin', 'example.org/log'], env),
    ).toMatchObject({
      code: 0,
    });
    expect(await runHere(['generate', 'keypair', '-o', key], env)).toMatchObject({ code: 1 });
    const { signer } = openIdentity({ path: directory, logKeyPath: key, passphrase: env.QED_KEY_PASSPHRASE });
    expect(`${signer.vkey}\n`).toBe(readFileSync(`${key}.pub`, 'utf8'));
  });

  it('generates certificates with private keys, without overwriting', async () => {
    const out = join(directory, 'certs');
    expect(await runHere(['generate', 'certs', '-o', out, '--host', '127.0.0.1'])).toMatchObject({ code: 0 });
    expect(await runHere(['generate', 'certs', '-o', out])).toMatchObject({ code: 1 });
    for (const name of ['ca', 'server', 'client'])
      expect(statSync(join(out, `${name}_key.pem`)).mode & 0o777).toBe(0o600);
  });

  it('requires a subcommand', async () => {
    expect(await runHere(['generate'])).toMatchObject({ code: 64 });
    expect(await runHere([])).toMatchObject({ code: 64 });
  });
});
