import { PORT_RANGES } from '../../core/base/address.ts';
import { reserve } from './listen.ts';

it('picks random ports outside the ephemeral range and that of local clusters', async () => {
  const address = { host: '127.0.0.1', port: 0 };
  const reserved = await Promise.all(
    Array.from({ length: 50 }, () => reserve({ address, flag: '--http-addr', allowPortFallback: false })),
  );
  const ports = reserved.map(({ config }) => config.address.port);
  await Promise.all(reserved.map(({ release }) => release()));
  expect(new Set(ports).size).toBe(50);
  expect(Math.min(...ports)).toBeGreaterThanOrEqual(10_000);
  expect(Math.max(...ports)).toBeLessThan(PORT_RANGES.localClusters[0]);
});
