// Each outage of the machine fails its health URL, and the remedy in the response ends that.
import { openBucket } from '../../../src/server/archive/store/s3.ts';
import { SERVICES, type Service } from './local-compose.ts';
import {
  describeMachine,
  eventually,
  expectAllDelivered,
  expectHealthy,
  expectPage,
  health,
  repeatJobs,
  type Machine,
} from './machine.ts';

const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;
const JOBS = ['backup', 'audit'] as const;

/** No supervisor or load balancer may act on a problem that only a person can solve. */
async function expectProbesPass({ compose }: Machine, service: Service): Promise<void> {
  for (const path of ['/livez', '/readyz', '/healthcheck'])
    expect([path, await compose.probe(service, path)]).toEqual([path, 200]);
}

/** Runs the commands with which the proxy responds for a service that is down. */
async function startAsTold(machine: Machine, service: Service): Promise<void> {
  const response = await expectPage(machine, service, /is not responding/);
  await machine.run(/Compose: ([^.]+)\./.exec(response)![1]!);
}

describeMachine('the health URLs', (step) => {
  step('pass on a new machine', async (machine) => {
    await machine.follow('Start the log', 'Add the relay and the feed');
    await expectAllDelivered(machine);
  });

  step("ignore a customer's broken destination", async (machine) => {
    const { compose, setting } = machine;
    const headers = { authorization: `Bearer ${setting('application.env', 'QED_FEED_SECRET')}` };
    const statusOf = async (name: string) =>
      JSON.parse((await compose.caddy.send(`/feeds/${name}`, { headers })).text) as unknown;
    await eventually(async () => expect(await statusOf('broken')).toMatchObject({ state: 'retrying' }));
    compose.simulate('feed', { dateShiftMs: 60 * MINUTE_MS });
    await expectAllDelivered(machine);
    expect(await statusOf('broken')).toMatchObject({ state: 'retrying' });
  });

  step('fail while the feed cannot read its list', async (machine) => {
    const { application, compose } = machine;
    application.list = 'failing';
    let minutes = 60;
    await eventually(async () => {
      compose.simulate('feed', { dateShiftMs: ++minutes * MINUTE_MS });
      expect((await health(machine, 'feed')).status).toBe(503);
    });
    await expectPage(machine, 'feed', /list-unreadable.*has a valid list/);
    expect(await compose.probe('feed', '/livez')).toBe(200);
    application.list = 'working';
    await expectHealthy(machine);
  });

  step('fail while the node is down, and the outbox is old', async (machine) => {
    const { application, compose, run } = machine;
    await run('docker compose stop node');
    await application.pay();
    application.database.sql("UPDATE qed.outbox SET created_at = now() - interval '10 minutes'");
    await expectPage(machine, 'relay', /outbox-old.*Check the health of the node/);
    expect(await compose.probe('relay', '/livez')).toBe(200);
    await startAsTold(machine, 'node');
    await expectAllDelivered(machine);
  });

  step('fail while any other service is down', async (machine) => {
    const others = SERVICES.filter((service) => service !== 'node');
    await machine.run(`docker compose stop ${others.join(' ')}`);
    await expectHealthy(machine, ['node']);
    for (const service of others) await startAsTold(machine, service);
    await expectHealthy(machine);
  });

  step('fail while the disk is nearly full', async (machine) => {
    machine.compose.simulate('node', { freeShare: 0.05 });
    await expectPage(machine, 'node', /disk-low.*Enlarge the disk/);
    await expectProbesPass(machine, 'node');
    machine.compose.simulate('node', {});
    await expectHealthy(machine);
  });

  step('fail while the archive is behind', async (machine) => {
    const { application, compose, storage } = machine;
    storage.network = 'down';
    await application.pay();
    await eventually(() => expect(application.database.sql('SELECT version FROM qed.outbox')).not.toBe(''));
    let minutes = 0;
    await eventually(async () => {
      compose.simulate('node', { uptimeShiftMs: ++minutes * MINUTE_MS });
      expect((await health(machine, 'node')).status).toBe(503);
    });
    await expectPage(machine, 'node', /upload-overdue/);
    await expectProbesPass(machine, 'node');
    storage.network = 'up';
    await expectAllDelivered(machine);
  });

  step('fail while a restarted node waits for its bucket, until it may start without', async (machine) => {
    const { storage, run, follow } = machine;
    await run('docker compose stop node');
    storage.network = 'down';
    await run('docker compose up --detach');
    await expectPage(machine, 'node', /archive-unchecked.*#start-without-the-bucket/);
    expect(await machine.compose.probe('node', '/livez')).toBe(200);
    await follow('Start without the bucket');
    await run('docker compose up --detach --wait');
    storage.network = 'up';
    await expectAllDelivered(machine);
  });

  step('fail after a backup and an audit of a damaged archive', async (machine) => {
    // Otherwise the node's next upload could replace the damaged objects of so small a log.
    await machine.run('docker compose stop node');
    const { server } = machine.storage;
    const store = openBucket(server.bucket('log', 'example-audit'));
    try {
      for await (const name of store.list('entries/')) {
        const body = (await store.get(name))!.bytes.map((byte) => byte ^ 1);
        await server.send('example-audit', { key: `log/${name}`, body });
      }
    } finally {
      await store.close();
    }
    await repeatJobs(machine);
    for (const job of JOBS) {
      await expectPage(
        machine,
        job,
        /-(failed|incomplete).*run qed archive repair.*up --detach --force-recreate/,
      );
      await expectProbesPass(machine, job);
    }
    await machine.run('docker compose up --detach --wait node');
    await machine.run(
      'docker compose run --rm qed archive repair; docker compose up --detach --force-recreate backup audit',
    );
    await expectHealthy(machine);
  });

  step('fail while a backup and an audit are overdue', async (machine) => {
    machine.storage.network = 'down';
    for (const job of JOBS) {
      machine.compose.simulate(job, { dateShiftMs: (job === 'backup' ? 3 : 9) * DAY_MS });
      await expectPage(machine, job, /-overdue.*restart/);
      await expectProbesPass(machine, job);
    }
    machine.storage.network = 'up';
    await machine.run('docker compose restart backup audit');
    await expectHealthy(machine);
  });
});
