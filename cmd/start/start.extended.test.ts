// qed start as a real process: kill -9, early signals and secrets.
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { withForwardedSignal } from '../../testutils/fixtures/forwarded-signal.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { verifyMembership } from '../../src/core/protocol/proofs/verify.ts';
import { parseVkey } from '../../src/core/crypto/vkey.ts';
import { launch, start } from './launch.suite.ts';
import { directory, useStartFixture, runHere, post } from './start.suite.ts';

useStartFixture();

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
        if (acknowledged.size >= 100 * (round + 1)) child.kill('SIGKILL');
      }
    };
    await Promise.allSettled(Array.from({ length: 8 }, (_, name) => worker(name)));
    expect(await exit).toBeNull();
  }
  const { banner, errors } = await start();
  expect([banner.get('vkey'), banner.size > 0 || errors()]).toEqual([vkey, true]);
  expect(acknowledged.size).toBeGreaterThanOrEqual(200);
  expect(new Set(acknowledged.values()).size).toBe(acknowledged.size);
  for (const [event, version] of acknowledged) {
    const response: unknown = await (await post(`${banner.get('api')!}/proofs/membership`, { event })).json();
    const eventDigest = new Uint8Array(createHash('sha256').update(event).digest());
    const verified = verifyMembership(response, { eventDigest }, { log: parseVkey(vkey) }, NATIVE);
    expect(verified).toMatchObject({ exists: true, version });
  }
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

it('stops in order after one Ctrl-C, which npx delivers twice', async () => {
  const { child, exit } = await start([], withForwardedSignal('SIGINT'));
  child.kill('SIGINT');
  expect(await exit).toBe(0);
});

it('keeps the API key out of the list of processes and out of the log', async () => {
  const secret = 'a-key-that-nobody-else-may-see-0123456789';
  const { child, errors, banner } = await start(['-k', secret, '-l', 'debug']);
  await fetch(`${banner.get('api')!}/events`, { method: 'POST', headers: { 'api-key': secret }, body: 'x' });
  await fetch(`${banner.get('api')!}/nothing`, { headers: { 'api-key': secret } });
  expect(readFileSync(`/proc/${String(child.pid)}/cmdline`, 'utf8')).not.toContain(secret);
  expect(errors()).not.toContain(secret);
});

it('starts with a generated, encrypted key and generated certificates', async () => {
  const key = join(directory, 'key.pem');
  const out = join(directory, 'certs');
  const env = { QED_KEY_PASSPHRASE: 'a passphrase of some length' };
  await runHere(['generate', 'keypair', '-o', key], env);
  await runHere(['generate', 'certs', '-o', out, '--host', '127.0.0.1']);
  const tls = ['--tls-cert', join(out, 'server.pem'), '--tls-key', join(out, 'server_key.pem')];
  const { banner } = await start(['-y', key, ...tls], env);
  expect(`${banner.get('vkey')!}\n`).toBe(readFileSync(`${key}.pub`, 'utf8'));
  expect(banner.get('api')).toMatch(/^https:/);
});
