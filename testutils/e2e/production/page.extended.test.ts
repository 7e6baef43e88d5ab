// Follows "Run qed in production" as written, from a bucket to the loss of the whole machine.
// The log is a year old when it is recovered.
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { createS3Client } from '../../../src/server/archive/store/s3-client.ts';
import { repeat, sleep } from '../../../src/core/base/sleep.ts';
import { startBrowser } from '../browser.ts';
import { describeInBrowser } from '../pages.ts';
import { expectExampleWorks } from './example-application.ts';
import { DEADLINE_MS } from './local-compose.ts';
import {
  describeMachine,
  destroyDisk,
  eventually,
  expectAllDelivered,
  expectHealthy,
  expectPage,
  originOf,
  repeatJobs,
  startYearOldLog,
  type Machine,
} from './machine.ts';
import { TENANT } from './surroundings.ts';

const CUSTOMER_LINK = `docker compose run --rm qed token create --tenant ${TENANT} --link`;

/** Opens the last link of a command's output. */
async function expectVerified(browserPath: string, { compose }: Machine, output: string): Promise<void> {
  const link = output.match(/https:\/\/\S+/g)!.at(-1)!;
  expect(new URL(link).origin).toBe(compose.caddy.url);
  const browser = await startBrowser(browserPath);
  try {
    const page = await browser.newPage({ ignoreHTTPSErrors: true });
    page.setDefaultTimeout(DEADLINE_MS);
    await page.goto(link);
    await page.locator('.verdict-line[data-status=verified]', { hasText: 'Verified' }).waitFor();
    await page.locator('td.who', { hasText: 'usr_81' }).first().waitFor();
  } finally {
    await browser.close();
  }
}

async function expectPlainStatus({ run }: Machine): Promise<void> {
  const status = await run('docker compose run --rm qed status');
  expect(status).toMatch(/\bhealthy\b/);
  expect(status).not.toMatch(/warning|problem|degraded/i);
  expect(status.match(/independent/g)).toHaveLength(1);
}

/** Runs `disaster` under load, once events are logged and streamed that the archive lacks. */
async function underLoad({ application, storage }: Machine, disaster: () => Promise<void>): Promise<void> {
  // The load tapers off, so that a slow machine does not also get the largest backlog.
  let pauseMs = 0;
  const stop = repeat(0, (signal) => application.pay().then(() => sleep(++pauseMs, signal)));
  try {
    storage.network = 'down';
    const streamed = application.streamed.size;
    await eventually(() => expect(application.streamed.size).toBeGreaterThan(streamed + 20));
    await disaster();
  } finally {
    await stop();
  }
}

describeInBrowser((browserPath) =>
  describeMachine('the page for production', (step) => {
    step(
      'has a policy with which the reader cannot write, and nobody reaches another bucket',
      async ({ storage }) => {
        async function statusOf(user: string, method: 'GET' | 'PUT' | 'DELETE', bucket = 'example-audit') {
          const credentials = () => Promise.resolve({ accessKeyId: user, secretAccessKey: user });
          const client = createS3Client({ ...storage.server.bucket('', bucket), credentials });
          return (await client.send({ action: 'try a policy', method, key: 'trial' }).finally(client.close))
            .status;
        }
        expect(await statusOf('writer', 'PUT')).toBe(200);
        expect(await statusOf('reader', 'GET')).toBe(200);
        expect(await statusOf('reader', 'PUT')).toBe(403);
        expect(await statusOf('reader', 'DELETE')).toBe(403);
        expect(await statusOf('writer', 'PUT', 'bucket')).toBe(403);
        expect(await statusOf('writer', 'DELETE')).toBe(204);
      },
    );

    step('leads to a verified event in the viewer', async (machine) => {
      await expectVerified(browserPath, machine, await startYearOldLog(machine));
      await expectHealthy(machine, ['node', 'backup', 'audit']);
      await expectPlainStatus(machine);
    });

    step('adds the relay and the feed', async (machine) => {
      await machine.follow('Add the relay and the feed');
      await expectAllDelivered(machine);
    });

    step('runs the example application with only the public address and the generated key', (machine) =>
      expectExampleWorks(browserPath, machine),
    );

    step("replaces the application's secrets", async (machine) => {
      const { compose, follow, setting } = machine;
      const requests = { QED_API_KEY: `/search?tenant=${TENANT}`, QED_FEED_SECRET: '/feeds/working' };
      const currentSecrets = () =>
        Object.entries(requests).map(([name, path]) => ({ path, secret: setting('application.env', name) }));
      async function statusOf({ path, secret }: { path: string; secret: string }): Promise<number> {
        return (await compose.caddy.send(path, { headers: { authorization: `Bearer ${secret}` } })).status;
      }
      const stolen = currentSecrets();
      expect(await Promise.all(stolen.map(statusOf))).toEqual([200, 200]);
      await follow("Replace the application's secrets");
      await expectAllDelivered(machine);
      expect(await Promise.all([...stolen, ...currentSecrets()].map(statusOf))).toEqual([401, 401, 200, 200]);
    });

    step('upgrades without the standby key', async (machine) => {
      await machine.follow('Take the keys off the machine', 'Upgrade');
      expect(existsSync(machine.compose.place('/etc/qed/offline'))).toBe(false);
      await expectHealthy(machine);
    });

    step('loses no committed event when the disk dies under load', async (machine) => {
      const { compose, storage, follow } = machine;
      await underLoad(machine, async () => {
        await destroyDisk(machine);
        // While the bucket is unreachable, the node signs nothing, however long that lasts.
        await expectPage(machine, 'node', /archive-unchecked/);
        compose.simulate('node', { uptimeShiftMs: 3_600_000 });
        const { dropped } = storage;
        await eventually(() => expect(storage.dropped).toBeGreaterThan(dropped + 10));
        await expectPage(machine, 'node', /archive-unchecked/);
        expect((await compose.caddy.send('/snapshots/latest')).status).toBe(503);
        expect(readdirSync(compose.place('/var/lib/qed'))).toEqual([]);

        storage.network = 'up';
        await eventually(() => expect(compose.logs('node')).toContain('setup recover --deployment'));
        await expectPage(machine, 'node', /production\.md#a-dead-disk/);
        await follow('A dead disk', 'Take the keys off the machine');
      });
      expect(originOf(machine)).toBe('localhost/audit/2');
      await expectAllDelivered(machine);
    });

    step('exports to a folder of the machine, and erases in the recovered log', async ({ compose, run }) => {
      await run(`docker compose run --rm qed search --tenant trial --save trail.ndjson
        docker compose run --rm qed erase --tenant trial --query '*' --reason 'case 41' --yes`);
      expect(readdirSync(compose.place('/root/qed-files'))).toContain('trail.ndjson');
    });

    step('backs up and audits the recovered log', async (machine) => {
      await repeatJobs(machine);
      await expectHealthy(machine);
    });

    step('recovers a restored snapshot, which loses no event', async (machine) => {
      const { root, compose, run, follow } = machine;
      const copy = (from: string, to: string) =>
        run(`mkdir -p ${to} && rsync -a --delete ${from}/settings ${from}/volumes ${to}`);
      await compose.stop('SIGKILL');
      await copy(root, 'snapshot');
      await run('docker compose up --detach --wait');
      await expectAllDelivered(machine);
      await compose.stop('SIGKILL');
      await copy('snapshot', root);
      await run('docker compose up --detach');
      await expectPage(machine, 'node', /disk-behind.*a disk snapshot or a copy.*setup recover --deployment/);
      await follow('A dead disk', 'Take the keys off the machine');
      await expectAllDelivered(machine);
      const [oldData] = /\S+old-data-[\w-]+/.exec(await run('docker compose run --rm qed status'))!;
      rmSync(oldData, { recursive: true });
    });

    step("recovers once more, after the loss of the machine with the feed's state", async (machine) => {
      const { root, compose, storage, follow } = machine;
      await underLoad(machine, async () => {
        await compose.stop('SIGKILL');
        for (const name of ['settings', 'volumes']) rmSync(join(root, name), { recursive: true });
        storage.network = 'up';
        await follow('A dead disk', 'Take the keys off the machine');
      });
      expect(originOf(machine)).toBe('localhost/audit/4');
      await expectAllDelivered(machine);
      await expectVerified(browserPath, machine, await machine.run(CUSTOMER_LINK));
      await expectPlainStatus(machine);
    });
  }),
);
