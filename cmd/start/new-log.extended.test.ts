// A log with initial settings loses its disk twice, and the operator runs what the node prints.
import { execFile } from 'node:child_process';
import { copyFileSync, existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { programPath } from '../../testutils/e2e/harness/programs.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { start } from './launch.suite.ts';
import { directory, post, useStartFixture } from './start.suite.ts';

useStartFixture();

const SETTINGS = { QED_PRESET: 'audit', QED_LIFETIME: '365d', QED_MINIMUM_AGE: '90d' };

/** Runs a command with the node's variables, as in its container. */
async function shell(command: string): Promise<string> {
  const script = `qed() { '${process.execPath}' '${programPath('qed')}' "$@"; }; ${command}`;
  const env = { PATH: process.env['PATH'], HOME: directory, ...SETTINGS };
  return (await promisify(execFile)('sh', ['-c', script], { cwd: directory, env })).stdout;
}

it('prints a command that recovers the log', async () => {
  const data = join(directory, 'data');
  const flags = (generation: number) => [
    '-y',
    join(directory, `log_key-${generation}.pem`),
    '--archive',
    join(directory, 'the archive'),
  ];
  await shell('qed generate keypair --origin example.org/log -o log_key-1.pem');
  for (const generation of [1, 2]) {
    const { banner, child, exit } = await start(flags(generation), SETTINGS);
    await until('it is added', async () => (await post(`${banner.get('api')}/events`, { event: 'x' })).ok);
    child.kill('SIGTERM');
    await exit;
    rmSync(data, { recursive: true });
    const refusal = await start(flags(generation), SETTINGS).then(() => 'started', String);
    expect(refusal).toContain('exited (1)');
    expect(existsSync(data)).toBe(false);
    await expect(start(flags(generation), { QED_RECOVER_COMMAND: './recover' })).rejects.toThrow(
      /run: \.\/recover\n$/,
    );
    const command = /qed generate .*/.exec(refusal)![0];
    const trust = await shell(command);
    if (generation === 1) expect(trust).toContain(await shell(command));
    expect(trust).toContain(`log example.org/log/${generation + 1}+`);
    expect(trust).toMatch(new RegExp(String.raw`^past \S+ ${2 * generation + 1} `, 'm'));
    copyFileSync(join(data, 'trust.txt'), join(directory, 'trust.txt'));
  }
}, 120_000);

it("applies the settings to every tenant, and keeps the node's variables out of later changes", async () => {
  const key = 'k'.repeat(32);
  const { banner } = await start(['-k', key], SETTINGS);
  const qed = (words: string) =>
    shell(`qed ${words} -k ${key} --endpoint ${banner.get('api')} --trust ${banner.get('vkey')}`);
  await qed('client add --event x --tenant acme');
  expect(await qed('retention show --tenant acme')).toContain('Policy: lifetime 365d, minimum age 90d');
  expect(await qed('rules show --tenant acme')).toContain('Rules: actor.id=/actor/id');
  expect(await qed('retention set --minimum-age 100d --lifetime=200d')).toContain(
    'lifetime 200d, minimum age 100d',
  );
  expect(await qed('retention set --hold')).toContain('lifetime 200d, minimum age 100d');
  expect(await qed('rules set user=/user')).toContain(': user=/user\n');
}, 120_000);
