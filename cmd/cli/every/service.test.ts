import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Cleanup } from '../../../src/core/base/cleanup.ts';
import { runQed } from '../../../testutils/fixtures/run-client.ts';
import { silent } from '../../../testutils/fixtures/silent-logger.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { runChild } from './child.ts';
import { type Outcome } from './schedule.ts';
import { startService } from './service.ts';

/** Runs a service whose job ends at once or hangs, and returns what it then reports. */
async function observe(
  directory: string,
  status: Outcome['status'] | 'hangs',
  subject = 'a',
  meanwhile?: () => Promise<unknown>,
) {
  const { defer, close } = new Cleanup();
  let runs = 0;
  async function attempt(signal: AbortSignal): Promise<Outcome> {
    runs++;
    if (status !== 'hangs') return { status };
    await once(signal, 'abort');
    return { status: 'incomplete' };
  }
  try {
    const listen = { address: '127.0.0.1:0', port: 0 };
    const options = { name: 'backup', everyMs: 3_600_000, subject, directory, listen, attempt } as const;
    const address = await startService(options, { defer, now: () => 5_000 }, silent);
    const request = (path: string, method = 'GET') => fetch(`http://${address}${path}`, { method });
    for (const path of ['/livez', '/readyz', '/healthcheck'])
      expect((await request(path, 'HEAD')).status).toBe(200);
    await meanwhile?.();
    const { problems } = (await (await request('/health?t=1')).json()) as { problems: { code: string }[] };
    expect((await request('/health', 'HEAD')).status).toBe(problems.length > 0 ? 503 : 200);
    return { runs, code: problems[0]?.code, metrics: await (await request('/metrics')).text() };
  } finally {
    await close();
  }
}

it('repeats an interrupted or failed run after a restart, but not a successful one', () =>
  withTempDir(async (directory) => {
    await observe(directory, 'hangs');
    const pending = await observe(directory, 'hangs');
    expect(pending).toMatchObject({ runs: 1, code: 'backup-pending' });
    expect(pending.metrics).toContain('qed_job_healthy{task="backup"} 0\n');
    expect(await observe(directory, 'failed')).toMatchObject({ runs: 1, code: 'backup-failed' });
    expect(await observe(directory, 'hangs')).toMatchObject({ runs: 1, code: 'backup-failed' });
    expect(await observe(directory, 'verified')).toMatchObject({ runs: 1, code: undefined });
    const idle = await observe(directory, 'hangs');
    expect(idle).toMatchObject({ runs: 0, code: undefined });
    expect(idle.metrics).toContain('qed_job_last_success_timestamp_seconds{task="backup"} 5\n');
  }));

it('counts no success for another location, or from a damaged file', () =>
  withTempDir(async (directory) => {
    await observe(directory, 'verified');
    expect(await observe(directory, 'hangs', 'b')).toMatchObject({ runs: 1, code: 'backup-pending' });
    writeFileSync(join(directory, 'schedule.json'), '{');
    expect(await observe(directory, 'hangs')).toMatchObject({ runs: 1, code: 'backup-pending' });
  }));

it('refuses a state directory that is in use', () =>
  withTempDir(async (directory) => {
    await observe(directory, 'hangs', 'a', () =>
      expect(observe(directory, 'hangs')).rejects.toMatchObject({ code: 'store-locked' }),
    );
  }));

it.each([
  ['process.exit(1)', 'incomplete'],
  ['process.exit(0)', 'incomplete'],
  ["process.send({ status: 'verified' }); process.exitCode = 2", 'incomplete'],
  ["process.send({ status: 'failed' }); process.exitCode = 1", 'failed'],
  ["process.send({ status: 'verified' })", 'verified'],
])('counts a child that runs %s as %s', (source, status) =>
  withTempDir(async (directory) => {
    const entry = join(directory, 'child.cjs');
    writeFileSync(entry, source);
    expect(await runChild(new AbortController().signal, [entry])).toMatchObject({ status });
  }),
);

it.each([
  ['--every 0s --state-dir d', 'expected a duration'],
  ['--every 1d', 'requires --state-dir'],
  ['--every 1d --state-dir d --forget', '--forget cannot'],
  ['--every 1d --state-dir d', '--trust'],
])('refuses to start with %s', async (flags, message) => {
  const { exitCode, err } = await runQed(`audit archive --trust missing.txt ${flags}`.split(' '));
  expect([exitCode, err]).toEqual([64, expect.stringContaining(message)]);
});
