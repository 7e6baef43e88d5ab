// A running gateway whose log loses its disk while the archive lags.
import { join } from 'node:path';
import { joining, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { openDirectory } from '../../server/archive/store/directory.ts';
import { archiveFiles } from '../../server/archive/open-archive.ts';
import { type ObjectStore } from '../../server/archive/store/object-store.ts';
import { newKey, recoverIn } from '../../../testutils/fixtures/recovery.ts';
import { createClient } from '../../client/client.ts';
import { fetchTransport, type Transport } from '../../client/transport/transport.ts';
import { QedError } from '../../core/base/errors.ts';
import { type Server } from '../../server/api/server.ts';
import { createGateway, type Gateway, type GatewayOptions } from './gateway.ts';

const TIMEOUT_MS = 60_000;
const labels = ['payments'];
const open = { access: () => ({ keys: [] }) };
const urlOf = ({ addresses }: Server): string => `http://${addresses.httpAddr ?? ''}`;

function transportTo(server: Server): Transport {
  return (method, url, ...rest) =>
    fetchTransport()(method, url.replace(/^http:\/\/[^/]+/, urlOf(server)), ...rest);
}

async function payments(server: Server): Promise<unknown[]> {
  const client = createClient({ endpoints: [urlOf(server)], trust: server.node.identity.signer.vkey });
  const texts = [];
  for await (const { text } of client.findByLabel('payments')) texts.push(text);
  return texts.reverse();
}

interface Scenario {
  readonly isProven?: boolean;
}

interface Loss {
  readonly restart: () => Promise<Gateway>;
  readonly gateway: Gateway;
  /** Continues from the archive, which has "archived", and updates the gateway's trust file. */
  readonly recover: () => Promise<Server>;
  /** The gateway's endpoints, by host name. */
  readonly hosts: Map<string, Transport>;
}

/** With `isProven`, the log also had "lost". Without, it never proved "archived" to the gateway. */
function afterLoss({ isProven = true }: Scenario, work: (loss: Loss) => Promise<void>): Promise<void> {
  return withTestCluster(async (cluster) => {
    const store = openDirectory(join(cluster.path, 'archive'));
    const rejected = (): Promise<never> => Promise.reject(new QedError('unreachable', 'connection refused'));
    let isStalled = false;
    const swap: ObjectStore['swap'] = (...file) => (isStalled ? rejected() : store.swap(...file));
    const server = await cluster.start('old', {
      ...open,
      archive: { store: { ...store, swap }, everyMs: 20 },
    });
    const direct = transportTo(server);
    const hosts = new Map<string, Transport>();
    hosts.set('log', async (...request) => {
      const response = await direct(...request);
      return !isProven && /bulk|receipt/.test(request[1]) ? rejected() : response;
    });
    let trust = server.node.identity.signer.vkey;
    async function recover(): Promise<Server> {
      ({ trust } = await recoverIn(cluster, 'new', { from: archiveFiles(store), acceptsDataLoss: true }));
      return cluster.start('new', { ...open, ...newKey(cluster) });
    }
    const settings: GatewayOptions = {
      to: ['http://log'],
      trust: () => trust,
      spool: join(cluster.path, 'spool'),
      transport: (...request) => hosts.get(new URL(request[1]).host)?.(...request) ?? rejected(),
    };
    let gateway = await createGateway(settings);
    async function restart(): Promise<Gateway> {
      await gateway.close();
      return (gateway = await createGateway(settings));
    }
    try {
      await gateway.add('archived', { labels });
      // The claim and the event.
      await until('it is archived', async () => (await archivedSize(server)) === 2, TIMEOUT_MS);
      isStalled = true;
      await gateway.add('lost', { labels });
      const isRetained = (): boolean => gateway.status().waiting === 0 && gateway.status().retained === 1;
      if (isProven) await until('only the archived event is released', isRetained, TIMEOUT_MS);
      hosts.clear();
      await cluster.stop(server);
      await work({ gateway, restart, recover, hosts });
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

it('redelivers exactly once to a restored log that has since grown by 50 events', () =>
  afterLoss({}, async ({ gateway, recover, hosts }) => {
    const server = await recover();
    const others = Array.from({ length: 50 }, (_, i) => `other ${i}`);
    await createClient({ endpoints: [urlOf(server)], trust: 'none' }).addBulk(others);
    hosts.set('log', transportTo(server));
    await gateway.drain();
    expect(await payments(server)).toEqual(['archived', 'lost']);
  }));

it('keeps a range and its receipts for the owner after a restore', () =>
  afterLoss({ isProven: false }, async ({ restart, recover, hosts }) => {
    const server = await recover();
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
    const gateway = await restart();
    await gateway.drain();
    expect([gateway.status().range, await payments(server)]).toEqual([1, ['archived', 'lost']]);
  }));

it('learns the archived size from a follower too', () =>
  withTestCluster(async ({ path, start }) => {
    const archive = { store: openDirectory(join(path, 'archive')), everyMs: 20 };
    const leader = await start('a', { archive });
    const follower = await start('b', { ...open, archive, ...joining(leader) });
    await createClient({ endpoints: [urlOf(follower)], trust: 'none', discover: false }).add('a');
    await until('the follower reports it', async () => (await archivedSize(follower)) === 1, TIMEOUT_MS);
  }));
