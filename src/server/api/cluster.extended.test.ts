// Cluster scenarios that need large logs, restarts or real timeouts.
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { makeCertificates } from '../http-toolkit/certificates.ts';
import { type Server } from './server.ts';
import { statusCommand } from '../../../cmd/status/status.ts';
import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { runCommand } from '../../../testutils/fixtures/run-client.ts';
import { freePort } from '../../../testutils/fixtures/temp.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import {
  anyPort,
  joining,
  OPERATOR_KEY as KEY,
  withTestCluster,
} from '../../../testutils/fixtures/servers.ts';
import {
  withNodes,
  startThree,
  send,
  add,
  manage,
  addWithRetry,
  leaderOf,
  expectAgreement,
} from './cluster.suite.ts';
import { loggerTo } from '../../../testutils/fixtures/silent-logger.ts';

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

it('reports the lag of a stopped member on every node', () =>
  withNodes(async (cluster) => {
    const [a, b, c] = await startThree(cluster);
    expect((await add(a, 'one')).status).toBe(201);
    await until('all nodes have the event', () => [a, b, c].every(({ node }) => node.reader.version === 0));
    await cluster.stopGracefully(c);
    const events = Array.from({ length: 500 }, (_, at) => `event ${at}`);
    expect(await send(a.addresses.httpAddr, '/events/bulk', { events })).toMatchObject({ status: 201 });
    for (const { addresses } of [a, b]) {
      const { out } = await runCommand(statusCommand, [
        'status',
        '-k',
        KEY,
        '--mgmt-endpoint',
        addresses.mgmtAddr!,
      ]);
      const behind = out.split('\n').map((row) => row.split(/  +/).at(-1));
      expect(behind.slice(0, 4)).toEqual(['EVENTS BEHIND', '0', '0', '500']);
    }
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
      logger: loggerTo((line) => events.push(line)),
    });
    await until('a retries', () => events.join().includes('could not join'));
    const isMovedEarly = events.join().includes('was set aside');
    const restarted = await cluster.start('b');
    const rebuilt = await rebuilding;
    expect(isMovedEarly).toBe(false);
    await expectAgreement([rebuilt, restarted, lagging], ['x']);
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
      logger: loggerTo((line) => {
        if (line.startsWith('could not join') && retries.push(line) === 2) giveUp.abort();
      }),
    });
    await expect(c).rejects.toThrow();
    expect(retries[0]).toMatch(/certificate/);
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
        logger: loggerTo((line) => {
          events.push(line);
          if (line.startsWith('could not join')) giveUp.abort();
        }),
      });
      await expect(starting).rejects.toThrow();
    }
    await Promise.all(names.map(rebuild));
    expect(events.join()).not.toContain('was set aside');
    await Promise.all(names.map((name) => cluster.start(name)));
    await addWithRetry([leader], 'y');
  }));
