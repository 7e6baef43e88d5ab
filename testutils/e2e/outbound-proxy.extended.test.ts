// An archive and a feed behind tinyproxy. Their hosts are under .test, which only the proxy's
// upstream resolves, so a direct connection would fail.
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { join } from 'node:path';
import { boundPort } from '../../src/core/base/address.ts';
import { createCertificate } from '../../src/server/consensus/peers/certificate.ts';
import { startForwardProxy } from '../fakes/forward-proxy.ts';
import { itUnless } from '../fixtures/prerequisites.ts';
import { freePort } from '../fixtures/temp.ts';
import { until } from '../fixtures/wait-until.ts';
import { findProgram } from './harness/find-program.ts';
import { noObjectStore, startObjectStore } from './harness/object-store.ts';
import { waitForResponse, withProcesses, type Processes } from './harness/processes.ts';

const tinyproxy = findProgram('tinyproxy');
const PASSWORD = 'hunter2';

const cleanups: (() => unknown)[] = [];
afterEach(() => Promise.all(cleanups.splice(0).map((close) => close())));

async function startTinyproxy(processes: Processes, directory: string) {
  const resolver = await startForwardProxy();
  cleanups.push(resolver.close);
  const port = await freePort();
  const path = join(directory, 'tinyproxy.conf');
  const upstream = `Upstream http ${new URL(resolver.url).host} ".test"`;
  writeFileSync(
    path,
    `Listen 127.0.0.1\nPort ${port}\nLogLevel Info\nBasicAuth qed ${PASSWORD}\n${upstream}\n`,
  );
  const proxy = processes.start(['-d', '-c', path], { executable: tinyproxy });
  await proxy.waitForOutput(/(Accepting connections)/);
  return { url: `http://qed:${PASSWORD}@127.0.0.1:${port}`, log: proxy.output };
}

async function startReceiver(directory: string) {
  const { privateKey } = generateKeyPairSync('ed25519');
  const cert = createCertificate(privateKey, 'siem.test');
  const ca = join(directory, 'ca.pem');
  writeFileSync(ca, cert);
  let received = '';
  const server = createServer(
    { cert, key: privateKey.export({ format: 'pem', type: 'pkcs8' }) },
    (request, response) =>
      request.on('data', (part: Buffer) => (received += part.toString())).on('end', () => response.end()),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  cleanups.push(() => server.close().closeAllConnections());
  return { host: `siem.test:${boundPort(server)}`, ca, received: () => received };
}

itUnless(noObjectStore ?? (tinyproxy === undefined && 'there is no tinyproxy: install tinyproxy-bin'))(
  'an archive and a feed work through a proxy, and local commands bypass it',
  () =>
    withProcesses(async (processes, directory) => {
      const store = await startObjectStore();
      cleanups.push(store.close);
      const proxy = await startTinyproxy(processes, directory);
      const receiver = await startReceiver(directory);
      const address = `127.0.0.1:${await freePort()}`;
      const data = join(directory, 'data');
      const env = {
        ...store.env,
        AWS_ENDPOINT_URL: store.env['AWS_ENDPOINT_URL']!.replace('127.0.0.1', 's3.test'),
        AWS_ALLOW_HTTP: 'true',
        http_proxy: proxy.url,
        https_proxy: proxy.url,
        no_proxy: 'example.org',
        NODE_EXTRA_CA_CERTS: receiver.ca,
        XDG_CONFIG_HOME: directory,
        QED_ENDPOINT: address,
      };
      const run = (line: string, more = {}) => processes.start(line, { env: { ...env, ...more } });
      const node = run(
        `start -p ${data} --http-addr ${address} --mgmt-addr 127.0.0.1:${await freePort()}
          --archive s3://bucket/log --archive-every 0.1 --allowed-host log.test`,
      );
      await waitForResponse(`http://${address}/readyz`);
      expect(await run('add payroll').ended).toBe(0);
      expect(proxy.log()).not.toContain(address);

      const trust = `--trust ${join(data, 'log_key.pem.pub')}`;
      const searchArchive = () => run(`search payroll --from s3://bucket/log ${trust}`);
      await until('the archive has the event', async () => {
        const search = searchArchive();
        return (await search.ended) === 0 && search.stdout().includes('payroll');
      });
      for (const method of ['PUT', 'GET'])
        expect(proxy.log()).toMatch(RegExp(`${method} http://s3.test:\\d+/bucket/log/`));

      const remote = { QED_ENDPOINT: address.replace('127.0.0.1', 'http://log.test') };
      const feed = `feed --once --post https://${receiver.host} --cursor ${join(directory, 'cursor')} ${trust}`;
      expect(await run(feed, remote).ended).toBe(0);
      expect(receiver.received()).toContain('payroll');
      expect(proxy.log()).toContain(`CONNECT ${receiver.host}`);
      expect(proxy.log()).toContain('GET http://log.test:');

      const wrong = { QED_ENDPOINT: 'https://log.test', https_proxy: proxy.url.replace('qed:', 'other:') };
      const refused = run(`add ledger ${trust}`, wrong);
      expect(await refused.ended).not.toBe(0);
      expect(refused.output()).toMatch(
        /the proxy http:\/\/127\S+ needs a valid user and password[^]*NO_PROXY/,
      );
      expect(refused.output() + node.output()).not.toContain(PASSWORD);
    }),
);
