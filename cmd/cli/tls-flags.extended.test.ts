// The servers beside a node, as real processes with a private CA, and their clients.
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { createLogSigner } from '../../src/core/crypto/signer.ts';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { makeCertificates } from '../../src/server/http-toolkit/certificates.ts';
import { createOutbound } from '../../src/server/http-toolkit/outbound.ts';
import { withProcesses } from '../../testutils/e2e/harness/processes.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { isReady, OPERATOR_KEY as API_KEY, withTestCluster } from '../../testutils/fixtures/servers.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { readNodeOptions, type StartFlags } from '../start/flags.ts';

const ANY_PORT = '127.0.0.1:0';

/** Replaces the certificate and its CA, and returns the CA. */
async function issue(directory: string): Promise<string> {
  const { authority, server } = await makeCertificates({ hosts: ['127.0.0.1'], days: 1, now: Date.now() });
  const files = { ca: authority.certificate, cert: server.certificate, key: server.key };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
  return files.ca;
}

it('serves TLS from a gateway, a store and an archive, and renews it on SIGHUP', () =>
  withProcesses(({ start }, directory) =>
    withTestCluster(async (cluster) => {
      const node = await cluster.start('a', {
        archive: { store: openDirectory(`${directory}/archive`), everyMs: 20 },
      });
      await until('it is ready', () => isReady(node));
      const log = { url: `http://${node.addresses.httpAddr}`, vkey: node.node.identity.signer.vkey };
      const trust = `--trust ${log.vkey}`;
      const ca = `--tls-ca ${directory}/ca`;
      async function succeed(line: string): Promise<void> {
        const result = await runQed(line.split(' '), { configHome: directory });
        expect(result).toEqual({ ...result, exitCode: 0 });
      }
      async function serve(line: string) {
        const running = start(`${line} ${trust} --tls-cert ${directory}/cert --tls-key ${directory}/key`, {
          env: { XDG_CONFIG_HOME: directory, TMPDIR: directory },
        });
        const [url] = await running.waitForOutput(/^qed.* at (\S+)$/m);
        expect(url).toMatch(/^https:/);
        return { ...running, url: url! };
      }
      await issue(directory);
      await succeed(`add first -e ${log.url} -k ${API_KEY} ${trust}`);
      const searchArchive = `search first --from ${directory}/archive ${trust}`.split(' ');
      await until('it is archived', async () => (await runQed(searchArchive)).exitCode === 0);
      const storeMetrics = `127.0.0.1:${await freePort()}`;
      const servers = await Promise.all([
        serve(`gateway --to ${log.url} -k ${API_KEY} --listen ${ANY_PORT} --spool ${directory}/spool`),
        serve(`store -p ${directory}/store --http-addr ${ANY_PORT} --metrics-addr ${storeMetrics}`),
        serve(`archive serve ${directory}/archive --http-addr ${ANY_PORT}`),
      ]);
      const [gateway, store, archive] = servers;

      await succeed(`gateway status --gateway-endpoint ${gateway.url} -k ${API_KEY} ${ca}`);

      // The banner's command works although the stored head is ahead of the served copy.
      await succeed(`add second -e ${log.url} -k ${API_KEY} ${trust}`);
      const [key, search] = await archive.waitForOutput(/QED_API_KEY=(\S+)/, / qed (search .*)/);
      const printed = search!.replaceAll("'", '').replace('--heads ', `--heads ${directory}/`);
      await succeed(`${printed} -k ${key} ${ca}`);

      start(
        `agent publisher --qedUrls ${log.url} --endpoints ${store.url} --bind ${ANY_PORT} --metrics-addr ${ANY_PORT} ${trust} ${ca}`,
      );
      const nodeFlags = {
        path: directory,
        'archive-every': '1s',
        'witness-every': '1s',
        'mirror-url': [store.url],
        'tls-ca': `${directory}/ca`,
      };
      const { mirrors } = await readNodeOptions(nodeFlags as StartFlags);
      const { signal } = new AbortController();
      await until(
        'a node reads what the agent has stored',
        async () => (await mirrors![0]!.checkpoint(signal)) !== undefined,
      );

      const renewed = createOutbound({ ca: await issue(directory) });
      const { serialNumber } = new X509Certificate(readFileSync(join(directory, 'cert')));
      for (const server of servers) {
        const request = () => renewed.transport('GET', `${server.url}/none`, {}, undefined, signal);
        await expect(request()).rejects.toThrow(/certificate/);
        process.kill(server.pid, 'SIGHUP');
        await server.waitForOutput(/(reloaded)/);
        expect(await request()).toMatchObject({ status: 404 });
        if (server !== archive) {
          const url = server === store ? `http://${storeMetrics}` : server.url;
          const { bytes } = await renewed.transport('GET', `${url}/metrics`, {}, undefined, signal);
          expect(Buffer.from(bytes).toString()).toContain(
            `expiry_timestamp_seconds{serial="${serialNumber}"}`,
          );
        }
        await server.kill('SIGTERM');
        expect(server.exitCode()).toBe(0);
      }
      await renewed.close();
    }),
  ));

it.each([
  ['NODE_EXTRA_CA_CERTS', ''],
  ['SSL_CERT_FILE', '--use-openssl-ca'],
])('trusts %s beside --tls-ca, in every program that has the flag', (variable, NODE_OPTIONS) =>
  withProcesses(async ({ start }, directory) => {
    writeFileSync(join(directory, 'unrelated'), await issue(directory));
    await issue(directory);
    const [cert, key] = ['cert', 'key'].map((name) => readFileSync(join(directory, name)));
    const trust = `--trust ${createLogSigner('example.org/log', keyOfSeed(1)).vkey}`;
    for (const line of [
      'add hello -e URL',
      'status -e URL',
      `audit URL ${trust} --state-dir ${directory}/audit`,
      `agent monitor --qedUrls URL --state-dir ${directory}/monitor --bind ${ANY_PORT} --metrics-addr ${ANY_PORT}`,
      `gateway --to URL ${trust} --listen ${ANY_PORT} --spool ${directory}/spool`,
    ]) {
      await using server = createServer({ cert, key }).listen(0, '127.0.0.1');
      await once(server, 'listening');
      const outcome = Promise.race([
        once(server, 'request').then(() => 'trusted'),
        once(server, 'tlsClientError').then(() => 'refused'),
      ]);
      const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
      const running = start(`${line.replace('URL', url)} --tls-ca ${directory}/unrelated`, {
        env: { [variable]: join(directory, 'ca'), NODE_OPTIONS, XDG_CONFIG_HOME: directory },
      });
      const found = await Promise.race([outcome, running.ended.then(running.output)]);
      await running.kill('SIGKILL');
      server.closeAllConnections();
      expect([line, found]).toEqual([line, 'trusted']);
    }
  }),
);
