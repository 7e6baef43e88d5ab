// The example application and its customer's browser know only the proxy's address, while each of
// three real nodes fails in turn. The proxy reaches the nodes over TLS.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Page } from 'playwright-core';
import { createClient } from '../../../src/client/client.ts';
import { nodeTransport } from '../../../src/client/transport/transport-node.ts';
import { parseViewerLink } from '../../../src/client/viewer-token.ts';
import { sleep } from '../../../src/core/base/sleep.ts';
import { captureOutput } from '../../fixtures/capture-output.ts';
import { itUnless } from '../../fixtures/prerequisites.ts';
import { runQed } from '../../fixtures/run-client.ts';
import { freePort } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';
import { startBrowser } from '../browser.ts';
import { copyExample } from '../examples/install-example.ts';
import { withProcesses, type Processes, type RunningProcess } from '../harness/processes.ts';
import { describeInBrowser } from '../pages.ts';
import { noCaddy, startCaddy, type Caddy } from './caddy.ts';

const ADMIN_KEY = '0123456789abcdef0123456789abcdef';
const SECRET = 'secret-of-the-monitor';
const LISTENERS = ['http', 'public', 'mgmt', 'raft', 'metrics'] as const;
const TIMEOUT_MS = 600_000;

interface ClusterNode {
  readonly name: string;
  readonly addresses: Readonly<Record<(typeof LISTENERS)[number], string>>;
  process?: RunningProcess;
}

interface Cluster {
  readonly nodes: readonly ClusterNode[];
  readonly caddy: Caddy;
  /** The environment of an application. */
  readonly env: { QED_ENDPOINT: string; QED_API_KEY: string; QED_TRUST: string };
  readonly start: (node: ClusterNode) => void;
  /** Drops everything between this node and its peers, or ends that. The proxy still reaches it. */
  readonly partition: (node: ClusterNode, isCut: boolean) => Promise<void>;
}

/** Asks only once a second, because each question costs the nodes a TLS handshake. */
function poll(what: string, condition: () => Promise<boolean>): Promise<void> {
  return until(what, async () => (await condition()) || sleep(1_000).then(() => false), 180_000);
}

async function qed(line: string): Promise<string> {
  const { out, err, exitCode } = await runQed(line.split(' '));
  if (exitCode !== 0) throw new Error(`qed ${line}: ${err}`);
  return out.trim();
}

async function startCluster(processes: Processes, directory: string, application: string): Promise<Cluster> {
  await captureOutput(async () => {
    await qed(`generate keypair -o ${directory}/log_key.pem`);
    await qed(`generate certs -o ${directory} --host 127.0.0.1`);
  });
  const apiKey = await qed(`generate api-key shop --scope application -o ${directory}/api_keys`);
  const ca = join(directory, 'ca.pem');
  const nodes: ClusterNode[] = [];
  for (const name of ['node1', 'node2', 'node3']) {
    const addresses = { http: '', public: '', mgmt: '', raft: '', metrics: '' };
    for (const listener of LISTENERS) addresses[listener] = `127.0.0.1:${await freePort()}`;
    nodes.push({ name, addresses });
  }
  const all = (listener: keyof ClusterNode['addresses']) => nodes.map(({ addresses }) => addresses[listener]);
  const urls = (listener: 'http' | 'public') => `https://${all(listener).join(' https://')}`;

  function start(node: ClusterNode): void {
    const listeners = LISTENERS.map((listener) => `--${listener}-addr ${node.addresses[listener]}`);
    const isFirstStart = node.process === undefined;
    node.process = processes.start(
      `start --path ${directory}/${node.name} --node-id ${node.name} ${listeners.join(' ')} --gossip-addr off
        --private-key ${directory}/log_key.pem --api-keys-file ${directory}/api_keys --preset audit
        --join-addr ${all('mgmt').join()} ${isFirstStart ? '--bootstrap-node node1' : ''}
        --tls-cert ${directory}/server.pem --tls-key ${directory}/server_key.pem --tls-ca ${ca}
        --embed-origin ${application} --log-access --drills`,
      { env: { QED_API_KEY: ADMIN_KEY } },
    );
  }

  async function partition({ addresses }: ClusterNode, isCut: boolean): Promise<void> {
    const { transport, close } = nodeTransport({ ca: readFileSync(ca, 'utf8') });
    const headers = { 'api-key': ADMIN_KEY, 'content-type': 'application/json' };
    const body = Buffer.from(JSON.stringify({ cutTo: isCut, cutFrom: isCut }));
    const url = `https://${addresses.mgmt}/drills/cut`;
    const response = await transport('POST', url, headers, body, new AbortController().signal).finally(close);
    expect(response.status).toBe(200);
  }

  nodes.forEach(start);
  const caddy = await startCaddy(processes, directory, {
    NODE_ADDR: urls('public'),
    NODE_HEALTH_ADDR: urls('http'),
    HEALTH_SECRET: SECRET,
    SSL_CERT_FILE: ca,
  });
  const status = `status -k ${ADMIN_KEY} --tls-ca ${ca} -e https://${all('mgmt')[0]}`;
  await poll('the cluster tolerates a failure', async () =>
    (await runQed(status.split(' '))).out.includes('tolerates 1 failure'),
  );
  const env = { QED_ENDPOINT: caddy.url, QED_API_KEY: apiKey, QED_TRUST: `${directory}/log_key.pem.pub` };
  return { nodes, caddy, env, start, partition };
}

async function failEachNode(cluster: Cluster, page: Page, application: string): Promise<void> {
  const { nodes, caddy, env } = cluster;
  const health = () => caddy.send(`/health/${SECRET}/node`);
  const untilHealthy = () => poll('the health URL succeeds', async () => (await health()).status === 200);
  const frame = page.frameLocator('iframe');
  let shown = 0;

  async function untilViewerVerifiesMore(): Promise<void> {
    const statement = frame.locator('.verdict-line[data-status=verified] .statement');
    const before = shown;
    await poll(`the viewer has verified more than ${before} events`, async () => {
      shown = Number.parseInt((await statement.allTextContents())[0] ?? '0');
      return shown > before;
    }).catch(async (cause: unknown) => {
      throw new Error(`the viewer shows: ${await frame.locator('body').innerText()}`, { cause });
    });
  }

  /** The example gives up after 4 s, which a busy machine can exceed. Its user then asks again. */
  async function post(path: string): Promise<unknown> {
    for (let attempt = 1; ; attempt++) {
      const response = await fetch(`${application}/api/acme/${path}`, { method: 'POST' });
      const body: unknown = await response.json();
      if (response.ok) return body;
      if (response.status !== 503 || attempt === 3) throw new Error(`${path}: ${JSON.stringify(body)}`);
    }
  }

  /** One call of the SDK succeeds, although it starts before the proxy has noticed the failure. */
  async function expectRecordsAtOnce(): Promise<void> {
    const { transport, close } = nodeTransport({ ca: readFileSync(caddy.caPath, 'utf8') });
    const trust = readFileSync(env.QED_TRUST, 'utf8');
    const options = { endpoints: [caddy.url], trust, apiKey: env.QED_API_KEY, transport, timeoutMs: 60_000 };
    await createClient(options)
      .record({ tenant: 'other', action: 'user.login', actor: { id: 'usr_81' } })
      .finally(close);
  }

  async function expectServiceWithout({ name }: ClusterNode): Promise<void> {
    await expectRecordsAtOnce();
    await poll(`the health URL names ${name}`, async () => {
      const { status, text } = await health();
      return status === 503 && text.includes(`"${name}: `);
    });
    await post('documents/doc_3/share?user=usr_81');
    const { link } = (await post('audit/link')) as { link: string };
    const { origin, hash } = new URL(link);
    expect(origin).toBe(caddy.url);
    const headers = { 'api-key': parseViewerLink(hash)!.token };
    await poll('the new link reads', async () => (await caddy.send('/search', { headers })).status === 200);
    // The open viewer searches again, with its token from before the failures.
    await frame.getByRole('button', { name: 'Refresh' }).click();
    await untilViewerVerifiesMore();
  }

  await untilHealthy();
  await page.goto(application);
  // The application records the visit.
  await untilViewerVerifiesMore();
  const open = page.frames().find((one) => one.url().startsWith(caddy.url))!;
  await open.evaluate('globalThis.isSamePage = true');
  for (const node of nodes) {
    await node.process!.kill('SIGKILL');
    await expectServiceWithout(node);
    cluster.start(node);
    await untilHealthy();
  }
  for (const node of nodes) {
    await cluster.partition(node, true);
    await expectServiceWithout(node);
    await cluster.partition(node, false);
    await untilHealthy();
  }
  expect(await open.evaluate('globalThis.isSamePage')).toBe(true);
}

describeInBrowser((browserPath) => {
  itUnless(noCaddy || (process.platform !== 'linux' && 'SSL_CERT_FILE needs Linux'))(
    'the example application serves its customer while each node is killed, and then partitioned',
    () =>
      withProcesses(async (processes, directory) => {
        const port = await freePort();
        const application = `http://127.0.0.1:${port}`;
        const cluster = await startCluster(processes, directory, application);
        const env = { ...cluster.env, NODE_EXTRA_CA_CERTS: cluster.caddy.caPath, PORT: String(port) };
        const script = join(copyExample('audit-trail', directory), 'app.js');
        await processes.start([], { script, env }).waitForOutput(/listening at (\S+)/);
        const browser = await startBrowser(browserPath);
        try {
          const context = await browser.newContext({ ignoreHTTPSErrors: true });
          context.setDefaultTimeout(60_000);
          await failEachNode(cluster, await context.newPage(), application);
        } finally {
          await browser.close();
        }
      }),
    TIMEOUT_MS,
  );
});
