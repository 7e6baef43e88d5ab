// qed start and qed generate as real processes: first start, second start, signals, kill -9.
import { spawn, type ChildProcess } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { verifyMembership } from '../../src/protocol/proofs/verify.ts';
import { parseVkey } from '../../src/crypto/vkey.ts';
import { captureOutput } from '../../testutils/fixtures/capture-output.ts';
import { programPath } from '../../testutils/e2e/harness/programs.ts';
import { run as main } from '../main.ts';

let directory = '';
const children: ChildProcess[] = [];
beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'qed-start-'))));
afterEach(async () => {
  for (const child of children.splice(0)) {
    if (child.exitCode !== null || child.signalCode !== null) continue;
    child.kill('SIGKILL');
    await once(child, 'exit');
  }
  rmSync(directory, { recursive: true, force: true });
});

interface Running {
  readonly child: ChildProcess;
  /** The rows of the banner on standard output, by name. */
  readonly banner: ReadonlyMap<string, string>;
  readonly errors: () => string;
  readonly exit: Promise<number | null>;
}

function launch(
  args: readonly string[],
  env: Record<string, string> = {},
): Running & { greeted: Promise<void> } {
  const child = spawn(process.execPath, [programPath('qed'), ...args], {
    cwd: resolve('.'),
    env: { PATH: process.env['PATH'], ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  children.push(child);
  const banner = new Map<string, string>();
  let errors = '';
  child.stderr.on('data', (data: Buffer) => (errors += data.toString()));
  const greeted = new Promise<void>((resolve) => {
    createInterface({ input: child.stdout }).on('line', (line) => {
      const [, name, value] = /^ {2}(\w+) {2,}(\S+)/.exec(line) ?? [];
      if (name !== undefined && value !== undefined) banner.set(name, value);
      if (line.startsWith('Try next')) resolve();
    });
    child.once('exit', () => resolve());
  });
  const exit = once(child, 'exit').then(([code]: (number | null)[]) => code ?? null);
  return { child, banner, errors: () => errors, exit, greeted };
}

async function start(args: readonly string[] = [], env: Record<string, string> = {}): Promise<Running> {
  const ports = ['http', 'mgmt', 'metrics', 'raft', 'gossip'].map((name) => `--${name}-addr=127.0.0.1:0`);
  const running = launch(['start', '-p', join(directory, 'data'), ...ports, ...args], env);
  await running.greeted;
  if (!running.banner.has('api'))
    throw new Error(
      `qed start exited (${running.child.signalCode ?? running.child.exitCode}): ${running.errors()}`,
    );
  return running;
}

/** Runs a command line that starts no server in this process, because that is faster. */
async function runHere(
  args: readonly string[],
  env: Record<string, string> = {},
): Promise<{ code: number; errors: string }> {
  const lines: string[] = [];
  const before = { ...process.env };
  Object.assign(process.env, env);
  let code: number | undefined;
  const printError = (...parts: unknown[]): void => void lines.push(parts.map(String).join(' '));
  try {
    await captureOutput(async () => (code = await main(args, printError)));
    return { code: code ?? 0, errors: lines.join('\n') };
  } finally {
    for (const name of Object.keys(env)) {
      if (before[name] === undefined) Reflect.deleteProperty(process.env, name);
    }
  }
}

const post = (url: string, body: unknown) =>
  fetch(url, { method: 'POST', body: JSON.stringify(body), headers: { 'content-type': 'application/json' } });

it('initialises on first start, prints the banner, locks the data and exits with 0', async () => {
  const { banner, child, exit, errors } = await start();
  const names = ['api', 'management', 'metrics', 'data', 'node', 'origin', 'vkey'];
  expect([...banner.keys()].filter((name) => names.includes(name))).toEqual(names);
  expect(banner.get('data')).toBe(join(directory, 'data'));
  expect(statSync(join(directory, 'data', 'log_key.pem')).mode & 0o777).toBe(0o600);
  const api = banner.get('api')!;
  const info: unknown = await (await fetch(`${api}/info`)).json();
  expect(info).toMatchObject({
    vkey: banner.get('vkey'),
    origin: banner.get('origin'),
    nodeId: banner.get('node'),
  });
  expect((await post(`${api}/events`, { event: 'hello' })).status).toBe(201);
  expect((await fetch(banner.get('metrics')!)).status).toBe(200);
  const second = await runHere(['start', '-p', join(directory, 'data')]);
  expect(second).toMatchObject({ code: 1, errors: expect.stringContaining('already open') as string });
  child.kill('SIGTERM');
  expect(await exit).toBe(0);
  // The log does not go to a terminal, so every line is JSON.
  for (const line of errors().trim().split('\n')) expect(JSON.parse(line)).toHaveProperty('level');
});

it('loses nothing acknowledged to kill -9 under load, and moves nothing', async () => {
  const acknowledged = new Map<string, number>();
  let vkey = '';
  for (let round = 0; round < 2; round++) {
    const { child, banner, exit } = await start();
    const api = banner.get('api')!;
    vkey = banner.get('vkey')!;
    const worker = async (name: number): Promise<void> => {
      for (let at = 0; ; at++) {
        const events = Array.from({ length: 5 }, (_, one) => `${round} ${name} ${at} ${one}`);
        const response = await post(`${api}/events/bulk`, { events });
        const { versions } = (await response.json()) as { versions: [number, number] };
        for (const [one, event] of events.entries()) acknowledged.set(event, versions[0] + one);
        if (acknowledged.size >= 300 * (round + 1)) child.kill('SIGKILL');
      }
    };
    await Promise.allSettled(Array.from({ length: 8 }, (_, name) => worker(name)));
    expect(await exit).toBeNull();
  }
  const { banner, errors } = await start();
  expect([banner.get('vkey'), banner.size > 0 || errors()]).toEqual([vkey, true]);
  expect(acknowledged.size).toBeGreaterThanOrEqual(600);
  expect(new Set(acknowledged.values()).size).toBe(acknowledged.size);
  for (const [event, version] of acknowledged) {
    const response: unknown = await (await post(`${banner.get('api')!}/proofs/membership`, { event })).json();
    const eventDigest = new Uint8Array(createHash('sha256').update(event).digest());
    const verified = verifyMembership(response, { eventDigest }, { log: parseVkey(vkey) }, NATIVE);
    expect(verified).toMatchObject({ exists: true, version });
  }
});

it('prefers flags to variables to the file, and reloads keys on SIGHUP', async () => {
  const config = join(directory, 'qed.json');
  const keys = join(directory, 'keys');
  const line = (name: string, key: string) =>
    `${name} append ${createHash('sha256').update(key).digest('hex')}\n`;
  writeFileSync(keys, line('one', 'first'));
  writeFileSync(
    config,
    JSON.stringify({ origin: 'file.example', 'node-id': 'file', 'api-keys-file': keys, log: 'info' }),
  );
  const env = {
    QED_NODE_ID: 'variable',
    QED_ORIGIN: 'variable.example',
    QED_ENDPOINT: 'http://for.another.command',
  };
  const { banner, child, errors } = await start(['--config', config, '--origin', 'flag.example'], env);
  expect([banner.get('origin'), banner.get('node')]).toEqual(['flag.example', 'variable']);
  const status = async (key: string) => {
    const headers = { 'api-key': key, 'content-type': 'application/json' };
    return (await fetch(`${banner.get('api')!}/events`, { method: 'POST', body: '{"event":"x"}', headers }))
      .status;
  };
  expect([await status('first'), await status('second')]).toEqual([201, 401]);
  writeFileSync(keys, line('two', 'second'));
  child.kill('SIGHUP');
  while (!errors().includes('reloaded keys and certificates')) await once(child.stderr!, 'data');
  expect([await status('first'), await status('second')]).toEqual([401, 201]);

  // Removing the last key revokes it, and does not open the node.
  writeFileSync(keys, '');
  child.kill('SIGHUP');
  while (errors().split('keys and certificates').length < 3) await once(child.stderr!, 'data');
  expect(await status('second')).toBe(401);
  const anonymous = await fetch(`${banner.get('api')!}/add`, { method: 'POST', body: 'x' });
  expect(anonymous.status).toBe(401);
});

it('survives SIGHUP while it waits for its cluster', async () => {
  const ports = ['http', 'mgmt', 'metrics', 'raft'].map((name) => `--${name}-addr=127.0.0.1:0`);
  const args = ['start', '-p', join(directory, 'data'), ...ports, '--join-addr=127.0.0.1:1'];
  const { child, errors, exit } = launch(args);
  while (!errors().includes('join')) await once(child.stderr!, 'data');
  child.kill('SIGHUP');
  child.kill('SIGTERM');
  expect(await exit).toBe(0);
});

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
    {
      name: '--read-key-required without a key',
      args: ['--read-key-required'],
      code: 64,
      reports: '--api-key',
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

it('keeps the API key out of the list of processes and out of the log', async () => {
  const secret = 'a-key-that-nobody-else-may-see-0123456789';
  const { child, errors, banner } = await start(['-k', secret, '-l', 'debug']);
  await fetch(`${banner.get('api')!}/events`, { method: 'POST', headers: { 'api-key': secret }, body: 'x' });
  await fetch(`${banner.get('api')!}/nothing`, { headers: { 'api-key': secret } });
  expect(readFileSync(`/proc/${String(child.pid)}/cmdline`, 'utf8')).not.toContain(secret);
  expect(errors()).not.toContain(secret);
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
    const { banner } = await start(['-y', key, '--origin', 'example.org/log'], env);
    expect(`${banner.get('vkey')!}\n`).toBe(readFileSync(`${key}.pub`, 'utf8'));
  });

  it('generates certificates that qed start accepts, without overwriting', async () => {
    const out = join(directory, 'certs');
    expect(await runHere(['generate', 'certs', '-o', out, '--host', '127.0.0.1'])).toMatchObject({ code: 0 });
    expect(await runHere(['generate', 'certs', '-o', out])).toMatchObject({ code: 1 });
    for (const name of ['ca', 'server', 'client'])
      expect(statSync(join(out, `${name}_key.pem`)).mode & 0o777).toBe(0o600);
    const { banner } = await start([
      '--tls-cert',
      join(out, 'server.pem'),
      '--tls-key',
      join(out, 'server_key.pem'),
    ]);
    expect(banner.get('api')).toMatch(/^https:/);
  });

  it('requires a subcommand', async () => {
    expect(await runHere(['generate'])).toMatchObject({ code: 64 });
    expect(await runHere([])).toMatchObject({ code: 64 });
  });
});
