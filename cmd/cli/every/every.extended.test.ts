// The backup and the audit as services, in real processes beside a live log.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Cleanup } from '../../../src/core/base/cleanup.ts';
import { healthReport } from '../../../src/server/http-toolkit/monitoring-routes.ts';
import { programPath } from '../../../testutils/e2e/harness/programs.ts';
import { fill, flipBit, SEGMENTS } from '../../../testutils/fixtures/damaged-log.ts';
import { add, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { freePort } from '../../../testutils/fixtures/temp.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { openStoreAt } from '../../archive/locations.ts';

jest.setTimeout(240_000);

/** Starts a job in `path`, with an empty directory as its home and working directory. */
async function startJob(path: string, command: string, { defer }: Cleanup) {
  const address = `127.0.0.1:${await freePort()}`;
  const home = join(path, 'home');
  mkdirSync(home, { recursive: true });
  const line = `${command} --trust ${path}/trust --state-dir ${path}/state --metrics-addr ${address}`;
  const env = { HOME: home, QED_EVERY: '1s' };
  const child = spawn(process.execPath, [programPath('qed'), ...line.split(' ')], {
    cwd: home,
    env,
    stdio: 'ignore',
  });
  const exit = once(child, 'exit');
  const stop = () => (child.kill(), exit);
  defer(stop);
  async function state(): Promise<string> {
    const response = await fetch(`http://${address}/health`).catch(() => undefined);
    if (!response) return 'down';
    const [problem] = healthReport.parse(await response.json()).problems;
    return problem ? `${problem.code}: ${problem.message}` : 'ok';
  }
  return {
    stop,
    reports: (wanted: RegExp) =>
      until(`the job reports ${wanted}`, async () => wanted.test(await state()), 40_000),
  };
}

it('backs up an archive that appears later, with a trust file that is corrected later', () =>
  withTestCluster(async ({ start, path }) => {
    const cleanup = new Cleanup();
    try {
      writeFileSync(`${path}/trust`, signedLog([]).signer.vkey);
      const job = await startJob(path, `archive copy --from ${path}/archive --to ${path}/backup`, cleanup);
      await job.reports(/^backup-incomplete/);
      const server = await start('a', {
        archive: { store: await openStoreAt(`${path}/archive`, ''), everyMs: 20 },
      });
      await add(server, 'one');
      writeFileSync(`${path}/trust`, server.node.identity.signer.vkey);
      await job.reports(/^ok/);
      expect(readdirSync(`${path}/backup`)).toContain('entries');
      expect(await job.stop()).toEqual([0, null]);
    } finally {
      await cleanup.close();
    }
  }));

it('finds damage to audited files, their deletion and a rollback, and writes only its state', () =>
  withTestCluster(async ({ start, stop, path }) => {
    const archive = `${path}/archive`;
    const open = async () =>
      start('a', { ...SEGMENTS, archive: { store: await openStoreAt(archive, ''), everyMs: 20 } });
    let server = await open();
    await fill(server);
    await stop(server);
    cpSync(archive, `${path}/earlier`, { recursive: true });
    server = await open();
    await add(server, 'later');
    await stop(server);
    writeFileSync(`${path}/trust`, server.node.identity.signer.vkey);
    const cleanup = new Cleanup();
    try {
      const job = await startJob(path, `audit ${archive} --wait 0`, cleanup);
      await job.reports(/^ok/);
      for (const [folder, damage] of [
        ['payloads', flipBit],
        ['entries', rmSync],
      ] as const) {
        const file = join(archive, folder, readdirSync(join(archive, folder)).sort()[0]!);
        const intact = readFileSync(file);
        damage(file);
        await job.reports(/^audit-(?:incomplete|failed)/);
        writeFileSync(file, intact);
        await job.reports(/^ok/);
      }
      renameSync(archive, `${path}/later`);
      renameSync(`${path}/earlier`, archive);
      await job.reports(/head-rollback/);
      expect(readdirSync(`${path}/home`)).toEqual([]);
    } finally {
      await cleanup.close();
    }
  }));
