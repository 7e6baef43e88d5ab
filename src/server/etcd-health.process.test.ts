// Readiness of servers on a real etcd.
import { z } from 'zod';
import { itWith } from '../../testutils/e2e/harness/find-program.ts';
import { openEtcd, type TestEtcd } from '../../testutils/e2e/harness/etcd.ts';
import { add, codeOf, isReady, probes, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { type ServerOptions } from './server.ts';

const itWithEtcd = itWith('etcd', 'apt-get install etcd-server');
let shared: TestEtcd | undefined;
afterAll(() => shared?.close());

async function onEtcd(prefix: string): Promise<[TestEtcd, Partial<ServerOptions>]> {
  shared ??= await openEtcd();
  return [shared, { engine: 'etcd', etcd: { endpoints: [shared.url], prefix } }];
}

itWithEtcd('an idle node is not ready while etcd is full, and recovers without a restart', () =>
  withTestCluster(async (cluster) => {
    const [etcd, options] = await onEtcd('full');
    const { header } = z
      .object({ header: z.object({ member_id: z.string() }) })
      .parse(await etcd.call('maintenance/status', {}));
    const alarm = (action: string) =>
      etcd.call('maintenance/alarm', { action, alarm: 'NOSPACE', memberID: header.member_id });
    const a = await cluster.start('a', options);
    await until('a is ready', () => isReady(a));

    await alarm('ACTIVATE');
    await until('a detects the alarm', () => codeOf(a) === 'store-full');
    expect(await probes(a)).toEqual({ livez: 200, readyz: 503, healthcheck: 503, metric: 0 });
    expect(await add(a, 'rejected')).toEqual({ status: 503, code: 'store-full' });

    await alarm('DEACTIVATE');
    await until('a recovers', () => isReady(a));
    expect(await add(a, 'accepted')).toEqual({ status: 201 });
  }),
);
