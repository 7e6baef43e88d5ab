// The services of docs/guides/production.md, without the proxy. The log has a standby key, and so
// neither cosignatures nor --max-age.
import { rmSync } from 'node:fs';
import { parseEnv } from 'node:util';
import { KEYS } from '../harness/object-store.ts';
import { type Application } from './application.ts';
import { expectStatus, RETENTION, toFlag, type SetUp } from './set-up.ts';
import { read, write, type Site } from './site.ts';

const ARCHIVE = 's3://bucket/log';
const TRUST_FILE = 'etc/trust/trust.txt';
const TRUST = `--trust ${TRUST_FILE}`;
const CLIENT = `--endpoint http://@node1-api --no-discover ${TRUST}`;

const settingsOf = (service: string) => parseEnv(read(`etc/${service}.env`)) as Record<string, string>;
const keyOf = (service: string): string => settingsOf(service)['QED_API_KEY']!;

/** The services share one environment here, so the node gets its generated variables as flags. */
function nodeLine(name: string): string {
  const flags = Object.entries({ ...settingsOf('archive'), ...settingsOf('node'), QED_PATH: name })
    .filter(([variable]) => variable.startsWith('QED_'))
    .map(([variable, value]) => `${toFlag(variable)}=${value}`);
  return `start ${flags.join(' ')} --private-key etc/node/log_key.pem --api-keys-file etc/node/api_keys
    --gossip-addr off --http-addr @${name}-api --mgmt-addr @${name}-mgmt`;
}

export interface OneMachine extends SetUp {
  readonly replaceApplicationKey: () => Promise<void>;
  readonly confirmClock: () => Promise<void>;
  readonly replaceDisk: () => Promise<void>;
  /** Adds two nodes as docs/guides/hardening.md says, and then stops the first one. */
  readonly outgrow: () => Promise<void>;
}

export async function startOneMachine(site: Site, application: Application): Promise<OneMachine> {
  site.setVariables({ READER_ACCESS_KEY_ID: KEYS.accessKey, READER_SECRET_ACCESS_KEY: KEYS.secretKey });
  await site.run(`generate deployment --out etc --domain audit.example.org --archive ${ARCHIVE}
    --embed-origin https://app.example.org ${RETENTION}`);
  write('etc/node.env', read('etc/node.env').replace('/var/lib/qed', 'node1'));
  const admin = `--mgmt-endpoint @node1-mgmt --api-key ${keyOf('admin')}`;
  const startClients = (flags: string) =>
    (['relay', 'feed'] as const).map((name) =>
      site.start(name, `${application[name]} ${flags} --api-key ${keyOf(name)}`),
    );
  await Promise.all([
    site.start('node1', `${nodeLine('node1')} --raft-addr @first-raft`),
    ...startClients(CLIENT),
    site.start('backup', `archive copy --from ${ARCHIVE} --to copy --every 1d --state-dir backup ${TRUST}`),
    site.start('audit', `audit ${ARCHIVE} --every 7d --state-dir audit ${TRUST}`),
  ]);
  const connection = {
    endpoints: [await site.expand('http://@node1-api')],
    apiKey: keyOf('application'),
    trust: read(TRUST_FILE),
  };
  const services = site.running();

  async function restart(): Promise<void> {
    await site.stop(...site.running());
    await Promise.all(services.map((name) => site.start(name)));
  }

  async function recover(flags = ''): Promise<void> {
    // The application is always one trust file behind, and so relies on the standby key.
    connection.trust = read(TRUST_FILE);
    await site.run(`recover --deployment etc ${flags}`);
    await restart();
    await site.eventually(() => site.get('@node1/readyz'));
  }

  return {
    restart,
    async expectToWork() {
      await application.expectToWork(connection);
      await site.run(
        `token create --tenant ${application.tenant} --link --console-url ${settingsOf('admin')['QED_CONSOLE_URL']}
          -e ${connection.endpoints.at(-1)} ${TRUST} -k ${keyOf('admin')}`,
      );
    },
    expectHealthy: () => expectStatus(site, admin, 1),
    async changeKey() {
      await site.stop('node1');
      await recover();
    },
    async replaceApplicationKey() {
      const file = 'etc/node/api_keys';
      write(file, read(file).replace(/^application .*\n/m, ''));
      const key = await site.run(`generate api-key application --scope application --out ${file}`);
      write('etc/application.env', read('etc/application.env').replace(keyOf('application'), key.trim()));
      connection.apiKey = keyOf('application');
      await restart();
      await site.eventually(() => site.get('@node1/readyz'));
    },
    async confirmClock() {
      const today = new Date(Date.now()).toISOString().slice(0, 10);
      await site.run(`retention confirm-clock --date ${today} -e http://@node1-api -k ${keyOf('admin')}`);
    },
    async replaceDisk() {
      await site.stop('node1');
      rmSync('node1', { recursive: true });
      await recover('--accept-data-loss');
    },
    async outgrow() {
      await site.stop('node1', 'relay', 'feed');
      write('etc/node.env', read('etc/node.env').replace(/^QED_SOLE_WRITER=.*\n/m, ''));
      const names = ['node1', 'node2', 'node3'];
      const join = `--join-addr @node1-mgmt,@node2-mgmt,@node3-mgmt --api-key ${keyOf('admin')}`;
      for (const name of names) await site.start(name, `${nodeLine(name)} --raft-addr @${name}-raft ${join}`);
      await site.eventually(() => expectStatus(site, admin, 3));
      connection.endpoints = await Promise.all(names.map((name) => site.expand(`http://@${name}-api`)));
      await site.stop('node1');
      await Promise.all(startClients(`--endpoint ${connection.endpoints.join()} ${TRUST}`));
    },
  };
}
