import { Registry } from 'prom-client';
import { makeCertificates } from '../http-toolkit/certificates.ts';
import { registerHostMetrics } from './host-metrics.ts';

it('reports the version, and the expiry of the current certificates only', async () => {
  const registry = new Registry();
  const now = Date.UTC(2026, 5);
  let chain: string | undefined;
  registerHostMetrics(registry, { path: '.', now: Date.now, software: 'qed 1', certificate: () => chain });
  const expiry = registry.getSingleMetric('qed_certificate_expiry_timestamp_seconds')!;
  const daysLeft = async () =>
    (await expiry.get()).values.map(({ value }) => Math.round((value - now / 1000) / 86_400));
  expect(await registry.metrics()).toContain('qed_build_info{version="qed 1"} 1');
  expect(await daysLeft()).toEqual([]);
  for (const days of [5, 90]) {
    const { server, authority } = await makeCertificates({ hosts: ['localhost'], days, now });
    chain = `${server.certificate}\n${authority.certificate}`;
    expect(await daysLeft()).toEqual([days, days]);
  }
});
