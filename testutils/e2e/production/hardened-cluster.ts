// A cluster that follows all of docs/guides/hardening.md. It has witnesses, and so no standby key.
import { text } from 'node:stream/consumers';
import { nodeTransport } from '../../../src/client/transport/transport-node.ts';
import { fakeIssuer } from '../../fakes/fake-issuer.ts';
import { newSecret, type Application } from './application.ts';
import { expectStatus, RETENTION, type SetUp } from './set-up.ts';
import { read, write, type Site } from './site.ts';

const NODES = ['node1', 'node2', 'node3'];
const AGENTS = ['auditor', 'monitor'];
const each = (names: readonly string[], pattern: string): string =>
  names.map((name) => pattern.replace('*', name)).join();

const URLS = each(NODES, 'https://@*-api');
const ARCHIVE = 's3://locked/log?lock=2555d&kms-key=alias/qed';
const TLS = '--tls-cert certs/server.pem --tls-key certs/server_key.pem';
const CA = '--tls-ca certs/ca.pem';
const CLIENT = `--endpoint ${URLS} ${CA} --trust trust.txt`;
const ADMIN_KEY = newSecret();
const STORE_KEY = newSecret();
const ADMIN = `--mgmt-endpoint ${each(NODES, 'https://@*-mgmt')} ${CA} --api-key ${ADMIN_KEY}`;

/** Each signing key has a snapshot store of its own. */
type Generation = 1 | 2;

const nodeFlags = (name: string, generation: Generation): string => `
  --path ${name} --node-id ${name} --private-key key${generation}.pem --api-key ${ADMIN_KEY}
  --api-keys-file api_keys --preset audit ${RETENTION}
  --http-addr @${name}-api --mgmt-addr @${name}-mgmt --raft-addr @${name}-raft --gossip-addr @${name}-gossip
  --join-addr ${each(NODES, '@*-mgmt')} --gossip-join-addr ${each([...NODES, ...AGENTS], '@*-gossip')}
  ${TLS} ${CA} --memory 2G --archive ${ARCHIVE} --mirror-url https://@store${generation}
  --public-addr @${name}-public --embed-origin https://app.example.org
  --log-access --rate-limit 1000 --tenant-rate-limit 1000
  --oidc-issuer http://@issuer --oidc-audience qed --oidc-group auditors`;

export async function startHardenedCluster(site: Site, application: Application): Promise<SetUp> {
  write('passphrase', newSecret());
  site.setVariables({ QED_KEY_PASSPHRASE_FILE: 'passphrase' });
  await site.run('generate keypair --origin example.org/audit -o key1.pem');
  await site.run('generate certs');
  write('trust.txt', read('key1.pem.pub'));
  const auditorKey = await site.run('generate api-key auditor --scope read');
  const signIn = await startIssuer(site);
  await site.serve('pager', (request, response) => {
    void text(request).then((alert) => {
      site.failures.push(alert);
      response.end();
    });
  });

  const startStore = (generation: Generation) =>
    site.start(
      'store',
      `store --path store${generation} --http-addr @store${generation} ${TLS} --trust trust.txt --store-key ${STORE_KEY}`,
    );

  async function startNode(name: string, generation: Generation, more = '--witness-policy trust.txt') {
    await site.start(name, `start ${nodeFlags(name, generation)} ${more}`);
    // Skipped time would count as an outage of the node.
    await site.eventually(
      () => site.get(`@${name}/readyz`),
      site.running().includes('monitor') ? 0 : undefined,
    );
  }

  async function createKey(name: string, scopes: string): Promise<string> {
    const output = await site.run(`key create ${name} --scope ${scopes} --ttl 90d ${CLIENT} -k ${ADMIN_KEY}`);
    return /qed_[\w-]{43}/.exec(output)![0];
  }

  await startStore(1);
  for (const name of NODES) await startNode(name, 1, '--bootstrap-node node1');

  async function startAgents(generation: Generation): Promise<void> {
    for (const name of AGENTS)
      await site.start(
        name,
        `agent ${name} --qedUrls ${URLS} ${CA} --trust trust.txt --state-dir ${name} --bind @${name}-gossip
          --alertsUrls http://@pager/alerts,https://@store${generation} --store-key ${STORE_KEY}
          --witness-addr @${name}-witness ${name === 'auditor' ? `--api-key ${auditorKey}` : ''}`,
      );
  }

  async function restart(): Promise<void> {
    for (const name of site.running()) {
      await site.stop(name);
      await (NODES.includes(name) ? startNode(name, 1) : site.start(name));
    }
  }

  await startAgents(1);
  await requireWitnesses(site);
  await restart();
  const apiKey = await createKey('shop', 'application');
  await site.start('relay', `${application.relay} ${CLIENT} -k ${await createKey('relay', 'application')}`);
  await site.start(
    'feed',
    `${application.feed} ${CLIENT} --max-age 60 -k ${await createKey('feed', 'read')}`,
  );
  await site.start(
    'backup',
    `archive copy --from ${ARCHIVE} --to s3://bucket/backup?kms-key=alias/qed --every 1d --state-dir backup --trust trust.txt`,
  );
  await site.start('audit', `audit ${ARCHIVE} --every 7d --state-dir audit --trust trust.txt`);
  const { transport, close } = nodeTransport({ ca: read('certs/ca.pem') });
  site.defer(close);
  const endpoints = (await site.expand(each(NODES, 'https://@*-public'))).split(',');

  return {
    restart,
    async expectToWork() {
      const search = `search --tenant ${application.tenant} ${CLIENT} --max-age 60`;
      await application.expectToWork({
        endpoints,
        transport,
        apiKey,
        trust: read('trust.txt'),
        maxAgeMs: 60_000,
      });
      expect(await site.run(`${search} -k ${await signIn()}`)).toContain('invoice.paid');
      expect((await site.attempt(search)).err).toContain('API key');
    },
    async expectHealthy() {
      await expectStatus(site, ADMIN, NODES.length);
      await site.run(`agent status --agent-endpoint ${each(AGENTS, '@*')}`);
      expect(site.failures).toEqual([]);
    },
    async changeKey() {
      await site.run('generate keypair --origin example.org/audit/2 -o key2.pem');
      // The log is down on purpose, and the agents would rightly report that.
      await site.stop(...AGENTS);
      for (const name of ['node3', 'node2']) {
        await site.run(`member remove ${name} ${ADMIN}`);
        await site.stop(name);
      }
      await site.stop('node1');
      write(
        'trust.txt',
        await site.run(`recover ${nodeFlags('node1', 1).replace('key1', 'key2')} --trust trust.txt`),
      );
      const others = site.running().filter((name) => name !== 'store');
      await site.stop(...site.running());
      await startStore(2);
      await startNode('node1', 2);
      for (const name of ['node2', 'node3']) {
        await site.run(`rebuild --path ${name}`);
        await startNode(name, 2);
      }
      await startAgents(2);
      for (const name of others) await site.start(name);
    },
  };
}

async function requireWitnesses(site: Site): Promise<void> {
  const lines = [`log ${read('key1.pem.pub')}`];
  for (const name of AGENTS) {
    const vkey = (await site.eventually(() => site.get(`@${name}-witness/vkey`), 0)).trim();
    lines.push(`witness ${name} ${vkey} ${await site.expand(`http://@${name}-witness/`)}`);
  }
  write('trust.txt', ...lines, `group others any ${AGENTS.join(' ')}`, 'quorum others');
}

/** Returns a function that signs a member of staff in. */
async function startIssuer(site: Site): Promise<() => Promise<string>> {
  const { state, sign } = fakeIssuer();
  const issuer = await site.expand('http://@issuer');
  const document = { issuer, jwks_uri: `${issuer}/keys`, keys: state.keys.map(({ jwk }) => jwk) };
  await site.serve('issuer', (_request, response) => response.end(JSON.stringify(document)));
  return () => sign({ iss: issuer, exp: Math.floor(Date.now() / 1000) + 300 });
}
