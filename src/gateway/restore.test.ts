// A running gateway whose log loses its disk while the archive lags.
import { generateKeyPairSync } from 'node:crypto';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { addRotate } from '../../cmd/rotate.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { joining, withTestCluster, type TestCluster } from '../../testutils/fixtures/servers.ts';
import { silent } from '../../testutils/fixtures/silent-logger.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { openDirectory } from '../archive/directory.ts';
import { type WritableFiles } from '../storage/archive-files.ts';
import { restore } from '../node/recovery/restore.ts';
import { buildMirror } from '../archive/mirror-server.ts';
import { createSuccessor, recordSuccessorAfterLoss } from '../features/closing/create-successor.ts';
import { createClient } from '../client/client.ts';
import { fetchTransport, type Transport } from '../client/transport.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { keyFilesAt } from '../node/signing-keys.ts';
import { createKeyFiles } from '../crypto/keys.ts';
import { createLogSigner } from '../crypto/signer.ts';
import { formatVkey, LOG_KEY, type Verifier } from '../crypto/vkey.ts';
import { QedError } from '../base/errors.ts';
import { type Server } from '../server/server.ts';
import { createGateway, type Gateway, type GatewayOptions } from './gateway.ts';
import { singleKey } from '../http/auth.ts';
import { TABLES } from '../features/tables.ts';
import { EMPTY_VIEW } from '../protocol/system-events/index.ts';

const TIMEOUT_MS = 60_000;
const labels = ['payments'];
const open = { storeEvents: true, access: () => ({ keys: [], readsNeedKey: false }) };
const urlOf = ({ addresses }: Server): string => `http://${addresses.httpAddr ?? ''}`;

function transportTo(server: Server): Transport {
  return (method, url, ...rest) =>
    fetchTransport()(method, url.replace(/^http:\/\/[^/]+/, urlOf(server)), ...rest);
}

async function payments(server: Server): Promise<unknown[]> {
  const client = createClient({ endpoints: [urlOf(server)], trust: server.node.identity.signer.vkey });
  const texts = [];
  for await (const { text } of client.find('payments')) texts.push(text);
  return texts.reverse();
}

async function rotate(cluster: TestCluster, { addresses, node }: Server): Promise<void> {
  const path = join(cluster.path, 'log_key-2.pem');
  if (!existsSync(path)) createKeyFiles(path, { name: 'log', type: LOG_KEY });
  await runCommand(addRotate, ['rotate', '--stolen', '--mgmt-endpoint', addresses.mgmtAddr ?? '']);
  expect(node.identity.signer.verifier.earlier).toHaveLength(1);
}

interface Scenario extends Partial<GatewayOptions> {
  readonly isProven?: boolean;
  /** The log has "lost", but only the receipt of "archived" has arrived. */
  readonly dropsLastReceipt?: boolean;
  readonly rotation?: 'archived' | 'lost';
}

interface Loss {
  readonly restart: (options: Partial<GatewayOptions>) => Promise<Gateway>;
  readonly cluster: TestCluster;
  readonly gateway: Gateway;
  readonly log: Verifier;
  /** The archive. It has the event "archived". */
  readonly files: WritableFiles;
  /** The gateway's endpoints, by host name. */
  readonly hosts: Map<string, Transport>;
}

/** With `isProven`, the log also had "lost". Without, it never proved "archived" to the gateway. */
function afterLoss(
  { isProven = true, dropsLastReceipt = false, rotation, ...options }: Scenario,
  work: (loss: Loss) => Promise<void>,
): Promise<void> {
  return withTestCluster(async (cluster) => {
    const files = openDirectory(join(cluster.path, 'archive'));
    const rejected = (): Promise<never> => Promise.reject(new QedError('unreachable', 'connection refused'));
    let isStalled = false;
    const put: WritableFiles['put'] = (...file) => (isStalled ? rejected() : files.put(...file));
    const server = await cluster.start('old', {
      ...open,
      archive: { files: { ...files, put }, everyMs: 20 },
    });
    const direct = transportTo(server);
    const hosts = new Map<string, Transport>();
    hosts.set('log', async (...request) => {
      const response = await direct(...request);
      const isDropped = !isProven || (dropsLastReceipt && server.node.reader.version === 2);
      return isDropped && /bulk|receipt/.test(request[1]) ? rejected() : response;
    });
    const log = { ...server.node.identity.signer.verifier };
    const settings: GatewayOptions = {
      to: ['http://log'],
      trust: server.node.identity.signer.vkey,
      spool: join(cluster.path, 'spool'),
      transport: (...request) => hosts.get(new URL(request[1]).host)?.(...request) ?? rejected(),
      ...options,
    };
    let gateway = await createGateway(settings);
    async function restart(more: Partial<GatewayOptions>): Promise<Gateway> {
      await gateway.close();
      return (gateway = await createGateway({ ...settings, ...more }));
    }
    try {
      await gateway.add('archived', { labels });
      // The claim and the event.
      await until('it is archived', async () => (await archivedSize(server)) === 2, TIMEOUT_MS);
      if (rotation === 'archived') {
        await rotate(cluster, server);
        await until('the rotation is archived', async () => (await archivedSize(server)) === 3, TIMEOUT_MS);
      }
      if (dropsLastReceipt) await until('it is proven', () => gateway.status().waiting === 0, TIMEOUT_MS);
      isStalled = true;
      if (rotation === 'lost') await rotate(cluster, server);
      await gateway.add('lost', { labels });
      const isRetained = (): boolean => gateway.status().waiting === 0 && gateway.status().retained === 1;
      const isLogged = (): boolean => server.node.reader.version === 2;
      if (dropsLastReceipt) await until('it is logged', isLogged, TIMEOUT_MS);
      else if (isProven) await until('only the archived event is released', isRetained, TIMEOUT_MS);
      hosts.clear();
      await cluster.stop(server);
      await work({ cluster, gateway, restart, log, files, hosts });
      expect(gateway.status()).toMatchObject({ lostAt: null, refused: 0 });
    } finally {
      await gateway.close();
    }
  });
}

async function archivedSize(server: Server): Promise<unknown> {
  const response = await fetch(`${urlOf(server)}/gateways/1`);
  return ((await response.json()) as { archivedSize?: number }).archivedSize;
}

it.each([0, 50])('redelivers exactly once to a restored log that has since grown by %i events', (count) =>
  afterLoss({}, async ({ cluster, gateway, log, files, hosts }) => {
    await restore({
      tables: TABLES,
      files,
      log,
      hash,
      path: join(cluster.path, 'new'),
      acceptsDataLoss: true,
    });
    const server = await cluster.start('new', open);
    const others = Array.from({ length: count }, (_, i) => `other ${i}`);
    if (count > 0) await createClient({ endpoints: [urlOf(server)], trust: 'none' }).addBulk(others);
    hosts.set('log', transportTo(server));
    await gateway.drain();
    expect(await payments(server)).toEqual(['archived', 'lost']);
  }),
);

it('keeps a range and its receipts for the owner after a restore', () =>
  afterLoss({ isProven: false }, async ({ cluster, restart, log, files, hosts }) => {
    await restore({
      tables: TABLES,
      files,
      log,
      hash,
      path: join(cluster.path, 'new'),
      acceptsDataLoss: true,
    });
    const server = await cluster.start('new', open);
    const secret = 'b'.repeat(32);
    const headers = {
      'content-type': 'application/json',
      'qed-gateway': '1',
      'qed-gateway-secret': secret,
      'qed-gateway-offset': '1',
    };
    for (const [path, json] of Object.entries({
      '/gateways/1/claim': { secret, offset: 1 },
      '/gateways/1/receipt': { secret, offset: 0, limit: 1 },
      '/events/bulk': { events: [{ event: 'forged', labels }] },
    })) {
      const response = await fetch(urlOf(server) + path, {
        method: 'POST',
        headers,
        body: JSON.stringify(json),
      });
      expect(await response.json()).toMatchObject({ code: 'range-taken' });
    }
    hosts.set('log', transportTo(server));
    const gateway = await restart({});
    await gateway.drain();
    expect([gateway.status().range, await payments(server)]).toEqual([1, ['archived', 'lost']]);
  }));

it('redelivers to a restored log once a lost rotation is repeated', () =>
  afterLoss({ rotation: 'lost' }, async ({ cluster, gateway, log, files, hosts }) => {
    await restore({
      tables: TABLES,
      files,
      log,
      hash,
      path: join(cluster.path, 'new'),
      acceptsDataLoss: true,
    });
    const server = await cluster.start('new', open);
    await createClient({ endpoints: [urlOf(server)], trust: 'none' }).add('moves the rotation');
    await rotate(cluster, server);
    hosts.set('log', transportTo(server));
    await gateway.drain();
    expect(await payments(server)).toEqual(['archived', 'lost']);
  }));

const nextKey = generateKeyPairSync('ed25519').privateKey;
const successor = createLogSigner('next', nextKey).verifier;
const following = {
  to: ['http://log', 'http://archive'],
  follow: true,
  acceptLoss: [formatVkey(successor)],
  apiKey: 'key',
};

/** Ends the old log at its archive, and serves that archive and the successor. */
async function startSuccessor({ cluster, log: old, files, hosts }: Loss): Promise<Server> {
  const keyPath = join(cluster.path, 'next.pem');
  writeFileSync(keyPath, nextKey.export({ type: 'pkcs8', format: 'pem' }), { mode: 0o600 });
  writeFileSync(`${keyPath}.pub`, `${formatVkey(successor)}\n`);
  const oldKeys = keyFilesAt(join(cluster.path, 'log_key.pem'), undefined).read().keys;
  const end = await recordSuccessorAfterLoss({ files, old, oldKeys, successor });
  await createSuccessor({
    config: { view: EMPTY_VIEW, time: 0, isClosed: true },
    old,
    end,
    keyPath,
    path: join(cluster.path, 'node0'),
    storeEvents: true,
    now: Date.now,
  });
  const server = await cluster.start('node0', { ...open, logKeyPath: keyPath, nodeId: undefined });
  hosts.set(
    'archive',
    injectTransport(await buildMirror({ files, eventKeys: [singleKey('key')], logger: silent })),
  );
  hosts.set('log', transportTo(server));
  return server;
}

it.each<Scenario>([{ isProven: true }, { isProven: false }, { rotation: 'archived' }, { rotation: 'lost' }])(
  'delivers to a successor what the archive lacks: %j',
  (scenario) =>
    afterLoss({ ...scenario, ...following }, async (loss) => {
      const { gateway, restart } = loss;
      const server = await startSuccessor(loss);
      if (scenario.rotation === 'lost') {
        const errors: unknown[] = [];
        await restart({
          onEvent: (event) => {
            if (event.kind === 'delivery-failed') errors.push(event.error);
          },
        });
        await until('it rejects the retired key', () => errors.length > 0, TIMEOUT_MS);
        expect(errors).toMatchObject([{ code: 'note-unsigned' }]);
        await (await restart({ forgetRotations: true })).drain();
      } else await gateway.drain();
      expect(await payments(server)).toEqual(['lost']);
    }),
);

it.each<Scenario>([{}, { dropsLastReceipt: true }])(
  'ignores replayed proofs beyond the end of a log: %j',
  (scenario) =>
    afterLoss({ ...scenario, ...following }, async (loss) => {
      const { cluster, gateway, hosts } = loss;
      // Stands in for the responses that a proxy has recorded before the loss.
      const recorded = transportTo(await cluster.start('old', open));
      const server = await startSuccessor(loss);
      const archive = hosts.get('archive')!;
      let isFinalDue = false;
      hosts.set('archive', (method, url, ...rest) => {
        const { pathname } = new URL(url);
        if (pathname === '/gateways/0') isFinalDue = true;
        else if (!/^\/(snapshots|proofs)\/|receipt$/.test(pathname)) return archive(method, url, ...rest);
        if (pathname !== '/snapshots/latest' || !isFinalDue) return recorded(method, url, ...rest);
        isFinalDue = false;
        return recorded(method, url.replace('latest', '1'), ...rest);
      });
      await gateway.drain();
      expect(await payments(server)).toEqual(['lost']);
    }),
);

it('learns the archived size from a follower too', () =>
  withTestCluster(async ({ path, start }) => {
    const archive = { files: openDirectory(join(path, 'archive')), everyMs: 20 };
    const leader = await start('a', { archive });
    const follower = await start('b', { ...open, storeEvents: false, archive, ...joining(leader) });
    await createClient({ endpoints: [urlOf(follower)], trust: 'none', discover: false }).add('a');
    await until('the follower reports it', async () => (await archivedSize(follower)) === 1, TIMEOUT_MS);
  }));
