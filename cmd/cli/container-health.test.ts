import { randomUUID } from 'node:crypto';
import { Registry } from 'prom-client';
import { buildMetricsServer, type Health } from '../../agents/runtime/metrics-server.ts';
import { Cleanup } from '../../src/core/base/cleanup.ts';
import { makeCertificates } from '../../src/server/http-toolkit/certificates.ts';
import { formatAddress, listen } from '../../src/server/http-toolkit/listen.ts';
import { itUnless, optional } from '../../testutils/fixtures/prerequisites.ts';
import { silent } from '../../testutils/fixtures/silent-logger.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';
import { offerHealthCheck, probeHealth } from './container-health.ts';

const itOnLinux = itUnless(process.platform !== 'linux' && optional('abstract sockets need Linux'));

let cleanup: Cleanup;
beforeEach(() => {
  cleanup = new Cleanup();
  process.env['QED_HEALTH_SOCKET'] = randomUUID();
});
afterEach(async () => {
  delete process.env['QED_HEALTH_SOCKET'];
  await cleanup.close();
});

const report = (isHealthy: boolean, detail: string) => ({
  isHealthy,
  detail: expect.stringContaining(detail) as unknown,
});

itOnLinux('follows the health of a server on all interfaces, and of no later server', async () => {
  let health: Health = 'ready';
  const options = { access: () => ({ keys: [] }), logger: silent };
  const app = await buildMetricsServer(options, new Registry(), { health: () => health });
  cleanup.defer(() => app.close());
  const address = await listen(app, {
    address: { host: undefined, port: 0 },
    flag: '',
    allowPortFallback: false,
  });
  cleanup.defer(offerHealthCheck(formatAddress(address)));
  cleanup.defer(offerHealthCheck());
  expect(await probeHealth()).toEqual(report(true, '200'));
  health = 'tampering';
  expect(await probeHealth()).toEqual(report(false, '409 {"status":"tampering"}'));
  expect(await probeHealth('/livez')).toEqual(report(true, '/livez: 200'));
});

itOnLinux('is healthy only between the start and the end of a server without checks', async () => {
  expect(await probeHealth()).toEqual(report(false, 'no server has finished starting'));
  const withdraw = offerHealthCheck();
  cleanup.defer(withdraw);
  expect(await probeHealth()).toEqual(report(true, 'no other checks'));
  withdraw();
  expect(await probeHealth()).toEqual(report(false, 'no server'));
});

itOnLinux('is unhealthy once the port is closed', async () => {
  cleanup.defer(offerHealthCheck(`127.0.0.1:${await freePort()}`));
  expect(await probeHealth()).toEqual(report(false, 'ECONNREFUSED'));
});

itOnLinux('reaches a server whose certificate has a private CA and no local name', async () => {
  const { server } = await makeCertificates({ hosts: ['gateway.example'], days: 1, now: Date.now() });
  const tls = { cert: server.certificate, key: server.key };
  const options = { access: () => ({ keys: [] }), logger: silent, tls };
  const app = await buildMetricsServer(options, new Registry(), { health: () => 'ready' });
  cleanup.defer(() => app.close());
  const { host } = new URL(await app.listen({ host: '127.0.0.1', port: 0 }));
  cleanup.defer(offerHealthCheck(host, 'https'));
  expect(await probeHealth()).toEqual(report(true, '200'));
});
