// The outbound requests of nodes, agents and feeds follow the proxy variables of the process.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openAgent } from '../../agents/runtime/agent.ts';
import { createCosigner } from '../../src/crypto/signer.ts';
import { createGateway } from '../../src/gateway/gateway.ts';
import { singleKey } from '../../src/http/auth.ts';
import { fakeIssuer } from '../../testutils/fakes/fake-issuer.ts';
import { startForwardProxy, type ForwardProxy } from '../../testutils/fakes/forward-proxy.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { silent } from '../../testutils/fixtures/silent-logger.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { createPoster, NDJSON } from '../../src/feed/post.ts';
import { readNodeOptions, type StartFlags } from './flags.ts';
import { readOidc } from './oidc-flags.ts';

const SERVER = 'https://a.test';
const { env } = process;
let proxy: ForwardProxy;
let directory: string;
beforeEach(async () => {
  // Without the login, it refuses every request.
  proxy = await startForwardProxy('me:secret');
  directory = mkdtempSync(join(tmpdir(), 'qed-proxy-'));
});
afterEach(() => {
  process.env = env;
  proxy.close();
  rmSync(directory, { recursive: true });
});

const useProxy = (url: string) => (process.env = { ...env, https_proxy: url, no_proxy: 'b.test' });

function openWitnesses() {
  const path = join(directory, 'policy');
  writeFileSync(path, `witness w ${createCosigner('w', keyOfSeed(1)).vkey} ${SERVER}\nquorum w\n`);
  const flags = { path: directory, 'witness-policy': path, 'witness-every': 1, 'archive-every': 1 };
  return readNodeOptions(flags as StartFlags);
}

function openIssuer() {
  const flags = { 'oidc-issuer': SERVER, 'oidc-audience': 'qed', 'oidc-group': ['auditors'] };
  return readOidc(flags, { keys: [singleKey('key')] }, silent);
}

function openAlerts() {
  const local = { address: { host: '127.0.0.1', port: 0 }, flag: '--bind', allowPortFallback: false };
  const common = { role: 'monitor', name: 'm', software: 'qed', logger: silent } as const;
  return openAgent({ ...common, bind: local, metrics: local, join: [], qedUrls: [], alertsUrls: [SERVER] });
}

async function openFeed() {
  const ignore = () => undefined;
  const options = { protocol: NDJSON, headers: [], timeoutMs: 1, onError: ignore, onWarning: ignore };
  return Promise.resolve(createPoster({ ...options, url: SERVER }));
}

it('reaches a witness through the proxy', async () => {
  useProxy(proxy.url);
  const { witnesses } = await openWitnesses();
  await expect(witnesses!.post(SERVER, Uint8Array.of(0), new AbortController().signal)).rejects.toThrow(
    '407',
  );
  expect(proxy.requests).toEqual(['CONNECT a.test:443']);
});

it('reaches the issuer through the proxy', async () => {
  useProxy(proxy.url);
  const oidc = await openIssuer();
  await oidc!(await fakeIssuer().sign({ iss: SERVER }), keyOfSeed(1));
  expect(proxy.requests).toEqual(['CONNECT a.test:443']);
});

it('sends alerts through the proxy', async () => {
  useProxy(proxy.url);
  const agent = await openAlerts();
  try {
    agent.alert({ kind: 'outage', subject: 'a', message: 'b' });
    await until('the proxy is asked', () => proxy.requests.includes('CONNECT a.test:443'));
  } finally {
    await agent.close();
  }
});

it.each(
  Object.entries({
    openWitnesses,
    openIssuer,
    openFeed,
    openGateway: async () => (await createGateway({ spool: directory, to: [SERVER], trust: 'none' })).close(),
    openAgent: async () => (await openAlerts()).close(),
  }),
)('%s rejects a malformed proxy URL before any request', async (_, open) => {
  useProxy('http://me:pa#ss@p:9');
  await expect(open()).rejects.toMatchObject({
    message: 'https_proxy is not the URL of an HTTP proxy',
    hint: expect.stringContaining('percent-encode') as string,
  });
});
