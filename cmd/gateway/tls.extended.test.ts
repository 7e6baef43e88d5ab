import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { withProcesses } from '../../testutils/e2e/harness/processes.ts';
import { programArgs } from '../../testutils/e2e/harness/programs.ts';
import { API_KEY, withTestServer } from '../../testutils/fixtures/test-server.ts';

it('gateways and agents trust a private CA only with --tls-ca', () =>
  withProcesses(async ({ start }, directory) => {
    const certs = `${directory}/certs`;
    execFileSync(process.execPath, [
      ...programArgs('qed'),
      'generate',
      'certs',
      '-o',
      certs,
      '--host',
      '127.0.0.1',
    ]);
    const read = (name: string): string => readFileSync(`${certs}/${name}.pem`, 'utf8');
    await withTestServer(
      async (log) => {
        const url = log.url.replace('http', 'https');
        const gateway = `gateway --to ${url} -k ${API_KEY} --vkey ${log.vkey} --listen 127.0.0.1:0`;
        const ca = `--tls-ca ${certs}/ca.pem`;
        const ports = '--bind 127.0.0.1:0 --metrics-addr 127.0.0.1:0';
        await Promise.all([
          start(`${gateway} --spool ${directory}/a`).waitForOutput(/cannot be delivered.*(certificate)/),
          start(`${gateway} --spool ${directory}/b ${ca}`).waitForOutput(/(claimed range 1)/),
          start(`agent auditor --qedUrls ${url} ${ports} ${ca}`).waitForOutput(
            /is trusted from now on: (\S+)/,
          ),
        ]);
      },
      { tls: { cert: read('server'), key: read('server_key') } },
    );
  }));
