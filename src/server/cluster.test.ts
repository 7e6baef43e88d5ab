// Cluster formation and guarantees, with three complete servers in one process.
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { digestOf } from './append-bodies.ts';
import { makeCertificates } from '../http/certificates.ts';
import { type Server, type ServerOptions } from './server.ts';
import { createKeyFiles } from '../crypto/keys.ts';
import { LOG_KEY } from '../crypto/vkey.ts';
import { addMember } from '../../cmd/member.ts';
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { freePort } from '../../testutils/fixtures/temp.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import {
  anyPort,
  joining,
  OPERATOR_KEY as KEY,
  withTestCluster,
  type TestCluster,
} from '../../testutils/fixtures/servers.ts';
import { formatTag } from '../base/format-version.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { versionsFrom } from '../state/payloads.ts';
import Fastify from 'fastify';

/** Nodes compare their state often, and get a new address on each start. */
function withNodes(work: (cluster: TestCluster) => Promise<void>): Promise<void> {
  return withTestCluster((cluster) =>
    work({
      ...cluster,
      start: (name, more) => cluster.start(name, { raft: anyPort, compareMs: 200, ...more }),
    }),
  );
}

async function startThree(
  { start }: TestCluster,
  more: Partial<ServerOptions> = {},
): Promise<[Server, Server, Server]> {
  const a = await start('a', more);
  const b = await start('b', { ...more, ...joining(a) });
  const c = await start('c', { ...more, ...joining(b, a) });
  await until('all nodes are caught-up voters', () =>
    [a, b, c].every(
      ({ node }) =>
        node.cluster.members().length === 3 &&
        node.cluster.members().every(({ isVoter }) => isVoter) &&
        node.health.status().isReady,
    ),
  );
  return [a, b, c];
}

async function send(
  address: string | null,
  path: string,
  body?: unknown,
  key = KEY,
): Promise<{ status: number; json: unknown }> {
  const response = await fetch(`http://${address ?? ''}${path}`, {
    method: body === undefined ? 'GET' : 'POST',
    headers: { 'api-key': key, ...(body === undefined ? {} : { 'content-type': 'application/json' }) },
    ...(body === undefined ? {} : { body: typeof body === 'string' ? body : JSON.stringify(body) }),
  });
  return { status: response.status, json: await response.json() };
}

const add = (server: Server, event: string) => send(server.addresses.httpAddr, '/events', { event });
const manage = (server: Server, path: string, body?: unknown, key = KEY) =>
  send(server.addresses.mgmtAddr, path, body, key);

/** Tries all servers until one acknowledges the event, as a client with retries does. */
async function addWithRetry(servers: readonly Server[], event: string): Promise<void> {
  await until(`${event} is added`, async () => {
    for (const server of servers) if ((await add(server, event)).status === 201) return true;
    return false;
  });
}

const leaderOf = (servers: readonly Server[]): Server | undefined =>
  servers.find(({ node }) => node.cluster.status().role === 'leader');

async function expectAgreement(servers: readonly Server[], events: readonly string[]): Promise<void> {
  await Promise.all(servers.map(({ node }) => node.reader.linearize()));
  const digests = servers.map(({ node }) => node.reader.latest().signedSnapshot.snapshot);
  for (const digest of digests) expect(digest).toEqual(digests[0]);
  for (const { node } of servers) {
    for (const event of events) expect(node.reader.membership(digestOf(event)).proof.exists).toBe(true);
    const kinds = versionsFrom(0, node.reader.version! + 1).map((version) => node.reader.entry(version).kind);
    expect(kinds.filter((kind) => kind !== KIND.membership)).toHaveLength(events.length);
  }
}

it('forms a cluster and serves appends and reads on every node', () =>
  withNodes(async (cluster) => {
    const servers = await startThree(cluster);
    const events = ['one', 'two', 'three'];
    for (const [at, server] of servers.entries()) expect((await add(server, events[at]!)).status).toBe(201);
    await expectAgreement(servers, events);
    const [a, b] = servers;
    expect(b.node.cluster.leader()?.nodeId).toBe('a');
    expect(b.node.identity.origin).toBe(a.node.identity.origin);
    const { json } = await manage(b, '/members');
    expect(json).toMatchObject({
      nodeId: 'b',
      leaderId: 'a',
      members: [{ nodeId: 'a', isLeader: true }, {}, {}],
    });
  }));

it('admits a node after the leader has changed its address', () =>
  withNodes(async (cluster) => {
    const before = await cluster.start('a');
    // Exceeds one message, so the new node must respond before it has caught up.
    for (let record = 0; record < 6; record++) {
      const eventDigests = seededRandom(record).bytes(32 * 10_000);
      await before.node.writer.add({ key: undefined, eventDigests });
    }
    await cluster.stopGracefully(before);
    const a = await cluster.start('a');
    const { raftAddr } = a.addresses;
    await until('the cluster sees the change', () => a.node.cluster.members()[0]?.raftAddr === raftAddr);
    // The new node replays the leader's old address from the log.
    const b = await cluster.start('b', joining(a));
    await until('b has all', () => b.node.health.status().isReady && b.node.reader.version === 60_000);
  }));

it('rejects appends from a node whose clock is an hour ahead, under any leader', () =>
  withNodes(async (cluster) => {
    const a = await cluster.start('a');
    const b = await cluster.start('b', joining(a));
    const c = await cluster.start('c', { ...joining(a), now: () => Date.now() + 36e5 });
    await until(
      'all are voters',
      () => c.node.cluster.members().filter(({ isVoter }) => isVoter).length === 3,
    );
    for (const leader of [a, c]) {
      await manage(a, '/transfer-leadership', { nodeId: leader.node.identity.nodeId });
      await until('it leads', () => leader.node.cluster.status().role === 'leader');
      // Node c can report the cause only after it has measured its peers' clocks.
      await until('c reports the cause', async () => {
        const { status, json } = await add(c, 'too early');
        expect(status).toBe(503);
        return (json as { code: string }).code === 'clock-wrong';
      });
      expect((await add(b, `while ${leader.node.identity.nodeId} leads`)).status).toBe(201);
    }
    expect(b.node.reader.latest().signedSnapshot.snapshot.time).toBeLessThan(Date.now() + 60_000);
  }));

it('reports the lag of a stopped member on every node', () =>
  withNodes(async (cluster) => {
    const [a, b, c] = await startThree(cluster);
    expect((await add(a, 'one')).status).toBe(201);
    await until('all nodes have the event', () => [a, b, c].every(({ node }) => node.reader.version === 0));
    await cluster.stopGracefully(c);
    const events = Array.from({ length: 500 }, (_, at) => `event ${at}`);
    expect(await send(a.addresses.httpAddr, '/events/bulk', { events })).toMatchObject({ status: 201 });
    for (const { addresses } of [a, b]) {
      const { out } = await runCommand(addMember, [
        'member',
        'list',
        '-k',
        KEY,
        '--mgmt-endpoint',
        addresses.mgmtAddr!,
      ]);
      const behind = out.split('\n').map((row) => row.split(/  +/).at(-1));
      expect(behind.slice(0, 4)).toEqual(['EVENTS BEHIND', '0', '0', '500']);
    }
  }));

it('replicates payloads so that they survive the loss of a node', () =>
  withNodes(async (cluster) => {
    const [a, b, c] = await startThree(cluster, { storeEvents: true });
    expect((await add(b, 'kept by b')).status).toBe(201);
    await Promise.all([a, c].map(({ node }) => node.reader.linearize()));
    await cluster.stopGracefully(b);
    for (const { addresses } of [a, c])
      expect(await send(addresses.httpAddr, '/events/0')).toMatchObject({
        json: { entries: [{ event: 'kept by b' }] },
      });
  }));

it('gossips published snapshots to all nodes and resumes under a new leader', () =>
  withNodes(async (cluster) => {
    const gossip = { ...anyPort, join: [] };
    const a = await cluster.start('a', { gossip });
    const b = await cluster.start('b', { ...joining(a), gossip });
    await until(
      'both are voters',
      () => a.node.cluster.members().filter(({ isVoter }) => isVoter).length === 2,
    );
    const published = async ({ addresses: { httpAddr } }: Server): Promise<unknown[]> => {
      const { json } = await send(httpAddr, '/snapshots');
      const lists: unknown[] = Object.values(json ?? {});
      return lists.flat();
    };
    const hasPeer = async ({ addresses: { metricsAddr } }: Server): Promise<boolean> =>
      (await (await fetch(`http://${metricsAddr ?? ''}/metrics`)).text()).includes('\nqed_gossip_peers 1\n');
    await until('the nodes are connected', async () => (await hasPeer(a)) && (await hasPeer(b)));
    await addWithRetry([b], 'one');
    await until('b sees the change', async () => (await published(b)).length === 1);
    expect((await published(b))[0]).toMatchObject({ snapshot: { version: 0 } });
    expect(await manage(a, '/transfer-leadership', { nodeId: 'b' })).toMatchObject({ status: 200 });
    await addWithRetry([a], 'two');
    // The transfer is logged too, and may be published separately.
    const latest = `"version":${a.node.reader.version}`;
    await until('a sees the change', async () => JSON.stringify(await published(a)).includes(latest));
  }));

it('survives leader loss and readmits the old leader without a join address', () =>
  withNodes(async (cluster) => {
    const [a, b, c] = await startThree(cluster);
    const events = ['before'];
    await addWithRetry([a, b, c], 'before');
    await cluster.stopGracefully(a);
    await until('another one leads', () => leaderOf([b, c]) !== undefined);
    for (const event of ['one', 'two']) {
      await addWithRetry([b, c], event);
      events.push(event);
    }
    const again = await cluster.start('a');
    await until('the node catches up', () => again.node.health.status().isReady);
    expect(again.node.cluster.status().role).toBe('follower');
    await addWithRetry([again], 'after');
    await expectAgreement([again, b, c], [...events, 'after']);
  }));

it('bootstraps once, on the designated node, when all nodes share a configuration', () =>
  withNodes(async (cluster) => {
    // Only a leader rejects a join, so a quorum must survive the loss of a.
    const ports = await Promise.all(['a', 'b', 'c'].map(() => freePort()));
    const all = { addresses: ports.map((port) => `127.0.0.1:${port}`), apiKey: KEY, isTls: false };
    const startAlike = (name: string, at: number, foundsAfterMs = 300) =>
      cluster.start(name, {
        management: { address: { host: '127.0.0.1', port: ports[at]! }, flag: '', allowPortFallback: false },
        join: name === 'a' ? { ...all, foundsAfterMs } : all,
      });
    const [a, b, c] = await Promise.all([startAlike('a', 0), startAlike('b', 1), startAlike('c', 2)]);
    const voters = ({ node }: Server) => node.cluster.members().filter(({ isVoter }) => isVoter);
    await until('all are voters', () => [b, c].every((server) => voters(server).length === 3));
    // Loses its data and may bootstrap again. The timeout allows for slow peers.
    await cluster.stopGracefully(a);
    rmSync(join(cluster.path, 'a'), { recursive: true });
    expect(await codeOfPromise(startAlike('a', 0, 30_000))).toBe('node-mismatch');
  }));

it('rejects a join with a wrong log key, a wrong node key or no API key', () =>
  withNodes(async (cluster) => {
    const a = await cluster.start('a');
    const b = await cluster.start('b', joining(a));
    const otherKey = join(cluster.path, 'other_key.pem');
    createKeyFiles(otherKey, { name: 'other', type: LOG_KEY });
    const rows: [string, Partial<ServerOptions>, string][] = [
      ['c', { logKeyPath: otherKey }, 'node-mismatch'],
      ['c', { logKeyPath: undefined }, 'key-missing'],
      ['d', { origin: 'example.org/other' }, 'node-mismatch'],
      ['e', { nodeId: 'b' }, 'node-mismatch'],
      ['f', { join: { ...joining(a).join!, apiKey: 'wrong' } }, 'unauthorized'],
      ['g', { join: { ...joining(a).join!, apiKey: undefined } }, 'unauthorized'],
    ];
    for (const [name, more, code] of rows)
      expect([name, more, await codeOfPromise(cluster.start(name, { ...joining(a), ...more }))]).toEqual([
        name,
        more,
        code,
      ]);
    // A node with the data of another log.
    const alone = await cluster.start('h', { logKeyPath: otherKey });
    await add(alone, 'x');
    await cluster.stopGracefully(alone);
    expect(
      await codeOfPromise(cluster.start('h', { ...joining(a), raftPath: join(cluster.path, 'new') })),
    ).toBe('node-mismatch');
    // A rejected join must not block later joins.
    for (const name of ['c', 'f']) await cluster.start(name, joining(b));
    await cluster.start('e', { ...joining(b), nodeId: 'e' });
    expect(b.node.cluster.members().map(({ nodeId }) => nodeId)).toEqual(['a', 'b', 'c', 'f', 'e']);
  }));

it('removes members, transfers leadership and rejects invalid commands', () =>
  withNodes(async (cluster) => {
    const [a, b, c] = await startThree(cluster);
    const rows: [string, unknown, number, string][] = [
      ['/join', {}, 400, 'bad-request'],
      ['/join', 'no json', 400, 'bad-request'],
      ['/join', [], 400, 'bad-request'],
      ['/join', { vkey: a.node.identity.signer.vkey, nodeId: 'x' }, 400, 'bad-request'],
      ['/leave', { nodeId: 'nobody' }, 404, 'not-found'],
      ['/leave', { nodeId: 7 }, 400, 'bad-request'],
      ['/leave', { node: 'b' }, 400, 'bad-request'],
      ['/transfer-leadership', { nodeId: 'nobody' }, 404, 'not-found'],
      ['/transfer-leadership', { nodeId: '' }, 400, 'bad-request'],
      ['/drills/delay', { delayMs: 1 }, 404, 'not-found'],
    ];
    const nowhere = {
      nodeId: 'x',
      nodeKey: '00'.repeat(32),
      raftAddr: '0.0.0.0:1',
      httpAddr: 'x:1',
      mgmtAddr: 'x:1',
    };
    const { signer, joinMac } = a.node.identity;
    const withMac = (record: typeof nowhere) => {
      const nonce = '11'.repeat(16);
      const body = { ...record, format: formatTag('peer'), vkey: signer.vkey, nonce };
      return { ...body, mac: joinMac.ofRequest(nonce, { ...record, nodeKey: new Uint8Array(32) }) };
    };
    const somewhere = { ...nowhere, raftAddr: 'x:1' };
    rows.push(
      ['/join', withMac(nowhere), 400, 'bad-request'],
      ['/join', { ...withMac(somewhere), mac: '00'.repeat(32) }, 409, 'node-mismatch'],
      ['/join', { ...withMac(somewhere), raftAddr: 'y:1' }, 409, 'node-mismatch'],
      ['/join', { ...withMac(somewhere), format: 'qed peer v99' }, 409, 'node-mismatch'],
      ['/join', { ...withMac(somewhere), nonce: '12'.repeat(16) }, 409, 'node-mismatch'],
      ['/join', { ...withMac(somewhere), vkey: 'other+00000000+AAAA' }, 409, 'node-mismatch'],
    );
    for (const [path, body, status, code] of rows)
      expect([path, body, await manage(b, path, body)]).toMatchObject([
        path,
        body,
        { status, json: { code } },
      ]);
    for (const path of ['/join', '/leave', '/transfer-leadership'])
      expect(await manage(b, path, {}, 'another key')).toMatchObject({ status: 401 });
    expect((await fetch(`http://${b.addresses.mgmtAddr ?? ''}/members`)).status).toBe(401);

    expect(await manage(c, '/transfer-leadership', { nodeId: 'b' })).toEqual({
      status: 200,
      json: { leaderId: 'b' },
    });
    expect(await manage(c, '/leave', { nodeId: 'b' })).toEqual({ status: 200, json: { left: 'b' } });
    await until('b has noticed', () => b.node.health.status().error?.code === 'node-removed');
    const removed = { status: 503, json: { code: 'node-removed' } };
    expect(await add(b, 'x')).toMatchObject(removed);
    for (const path of ['/events/0', '/events', '/private/payloads/000/000', '/keys'])
      expect([path, await send(b.addresses.httpAddr, path)]).toMatchObject([path, removed]);
    expect(await send(b.addresses.httpAddr, '/proofs/label', {})).toMatchObject(removed);
    expect(await send(b.addresses.httpAddr, '/info')).toMatchObject({ status: 200 });
    await addWithRetry([a, c], 'x');
    await expectAgreement([a, c], ['x']);
    await cluster.stopGracefully(b);
    // A removed node cannot use its old data under a new member number, so it starts without any.
    const again = await cluster.start('b', { ...joining(a), isRebuilt: true });
    await until('b is back', () => again.node.health.status().isReady);
    await addWithRetry([again], 'y');
    await expectAgreement([a, again, c], ['x', 'y']);
  }));

it('does not join a server that cannot prove it has the log key', () =>
  withNodes(async (cluster) => {
    const a = await cluster.start('a');
    const { vkey } = a.node.identity.signer;
    const liar = Fastify();
    liar.get('/info', () => ({ vkey, keepsEvents: false, origin: a.node.identity.origin }));
    liar.post('/join', () => ({ id: 2, members: [], vkey, mac: '00'.repeat(32) }));
    const address = await liar.listen({ host: '127.0.0.1', port: 0 });
    const joins = { addresses: [address], apiKey: KEY, isTls: false };
    expect(await codeOfPromise(cluster.start('b', { join: joins }))).toBe('node-mismatch');
    await liar.close();
  }));

describe('a proxy that changes whether the cluster stores payloads', () => {
  const etcd = { engine: 'etcd', etcd: { endpoints: ['http://127.0.0.1:1'], prefix: 'qed' } } as const;
  it.each([
    ['off', true, {}, 'node-mismatch'],
    ['on', false, {}, 'node-mismatch'],
    ['off, for a rebuild', true, { isRebuilt: true }, 'node-mismatch'],
    ['off, on etcd', true, etcd, 'option-malformed'],
  ])('cannot turn it %s', (_name, storeEvents, options, code) =>
    withNodes(async (cluster) => {
      const a = await cluster.start('a', { storeEvents });
      const { origin, signer } = a.node.identity;
      const proxy = Fastify();
      proxy.get('/info', () => ({ origin, vkey: signer.vkey, keepsEvents: !storeEvents }));
      proxy.post('/join', async ({ body }, reply) => {
        const { status, json } = await send(a.addresses.mgmtAddr, '/join', body);
        return reply.code(status).send(json);
      });
      const address = await proxy.listen({ host: '127.0.0.1', port: 0 });
      const joins = { addresses: [address], apiKey: KEY, isTls: false };
      const joined = cluster.start('b', { ...options, storeEvents: undefined, join: joins });
      expect(await codeOfPromise(joined).finally(() => proxy.close())).toBe(code);
      expect(a.node.cluster.members()).toHaveLength(1);
    }),
  );

  it('leaves inheritance and explicit settings intact', () =>
    withNodes(async (cluster) => {
      const a = await cluster.start('a', { storeEvents: false });
      const b = await cluster.start('b', { ...joining(a), storeEvents: undefined });
      const c = await cluster.start('c', { ...joining(a), storeEvents: true });
      expect([b, c].map(({ node }) => node.identity.keepsEvents)).toEqual([false, true]);
    }));
});

describe('a node whose files were edited while it was down', () => {
  /** Flips bytes in the largest file of the directory. */
  function edit(directory: string, ending: string): void {
    const files = readdirSync(directory)
      .filter((name) => name.endsWith(ending))
      .map((name) => join(directory, name));
    const [file] = files.sort((one, other) => statSync(other).size - statSync(one).size);
    const bytes = readFileSync(file!);
    for (let at = Math.floor(bytes.length / 3); at < bytes.length; at += Math.ceil(bytes.length / 5))
      bytes[at]! ^= 0x55;
    writeFileSync(file!, bytes);
  }

  const places: [string, string][] = [
    ['db', '.log'],
    ['raft', '.wal'],
  ];
  it.each(places)('serves no corrupt data: %s', (place, ending) =>
    withNodes(async (cluster) => {
      const [a, b, c] = await startThree(cluster);
      const events = Array.from({ length: 30 }, (_, at) => `event ${at}`);
      for (const event of events) await addWithRetry([a], event);
      await expectAgreement([a, b, c], events);
      await cluster.stopGracefully(c);
      edit(join(cluster.path, 'c', place), ending);
      const outcome = await codeOfPromise(cluster.start('c'));
      let [again] = [...cluster.servers].filter(({ node }) => node.identity.nodeId === 'c');
      if (outcome !== 'accepted') {
        expect(outcome).toBe('store-corrupt');
        again = await cluster.start('c', { ...joining(a, b), isRebuilt: true });
      }
      await until('c catches up', () => again!.node.health.status().isReady);
      await addWithRetry([again!], 'after');
      await expectAgreement([a, b, again!], [...events, 'after']);
    }),
  );
});

it('rejects a change of engine', () =>
  withNodes(async (cluster) => {
    await cluster.stop(await cluster.start('a'));
    expect(await codeOfPromise(cluster.start('a', { engine: 'etcd' }))).toBe('engine-mismatch');
  }));

it('rebuilds only if a source is available and the data is not in use', () =>
  withNodes(async (cluster) => {
    const a = await cluster.start('a');
    const b = await cluster.start('b', joining(a));
    expect(await codeOfPromise(cluster.start('a', { isRebuilt: true }))).toBe('option-malformed');
    expect(await codeOfPromise(cluster.start('b', { ...joining(a), isRebuilt: true }))).toBe('store-locked');
    await addWithRetry([b], 'x');
    await expectAgreement([a, b], ['x']);
  }));

it('keeps its data until the other nodes have a leader, because they may lack records', () =>
  withTestCluster(async (cluster) => {
    const [a, b, c] = await startThree(cluster);
    await cluster.stop(c);
    await addWithRetry([a, b], 'x');
    await Promise.all([cluster.stop(a), cluster.stop(b)]);
    const lagging = await cluster.start('c');
    const events: string[] = [];
    const rebuilding = cluster.start('a', {
      ...joining(lagging),
      isRebuilt: true,
      onEvent: ({ kind }) => void events.push(kind),
    });
    await until('a retries', () => events.includes('join-retried'));
    const isMovedEarly = events.includes('data-moved-aside');
    const restarted = await cluster.start('b');
    const rebuilt = await rebuilding;
    expect(isMovedEarly).toBe(false);
    await expectAgreement([rebuilt, restarted, lagging], ['x']);
  }));

it('keeps the data of a majority that is rebuilt at once, although the last node is still the leader', () =>
  withTestCluster(async (cluster) => {
    const all = await startThree(cluster);
    await addWithRetry(all, 'x');
    const leader = all.find(({ node }) => node.cluster.status().isLeader)!;
    const followers = all.filter((server) => server !== leader);
    const names = followers.map(({ node }) => node.identity.nodeId);
    await cluster.stop(...followers);
    const events: string[] = [];
    async function rebuild(name: string): Promise<void> {
      const giveUp = new AbortController();
      const starting = cluster.start(name, {
        ...joining(leader),
        isRebuilt: true,
        signal: giveUp.signal,
        onEvent({ kind }) {
          events.push(kind);
          if (kind === 'join-retried') giveUp.abort();
        },
      });
      await expect(starting).rejects.toThrow();
    }
    await Promise.all(names.map(rebuild));
    expect(events).not.toContain('data-moved-aside');
    await Promise.all(names.map((name) => cluster.start(name)));
    await addWithRetry([leader], 'y');
  }));

it('does not set aside other files in the directory of the WAL for a rebuild', () =>
  withNodes(async (cluster) => {
    await cluster.stop(await cluster.start('a'));
    writeFileSync(join(cluster.path, 'a', 'raft', 'log_key.pem'), '');
    await expect(cluster.start('a', { isRebuilt: true })).rejects.toThrow(
      'log_key.pem is not part of the WAL',
    );
  }));

it('joins over TLS with a trusted certificate, and keeps retrying otherwise', () =>
  withNodes(async (cluster) => {
    const { authority, server } = await makeCertificates({ hosts: ['127.0.0.1'], days: 1, now: Date.now() });
    const tls = { cert: server.certificate, key: server.key };
    const a = await cluster.start('a', { tls });
    const { join: joins } = joining(a);
    const b = await cluster.start('b', { tls, join: { ...joins!, isTls: true, ca: authority.certificate } });
    await until('b is a member', () => b.node.cluster.members().length === 2);
    const giveUp = new AbortController();
    const retries: string[] = [];
    const c = cluster.start('c', {
      tls,
      join: { ...joins!, isTls: true },
      signal: giveUp.signal,
      onEvent(event) {
        if (event.kind !== 'join-retried') return;
        retries.push(event.why);
        if (retries.length === 2) giveUp.abort();
      },
    });
    await expect(c).rejects.toThrow();
    expect(retries[0]).toMatch(/certificate/);
  }));
