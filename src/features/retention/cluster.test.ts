// Erasure and expiry remove the bytes from every node.
import { addErase } from '../../../cmd/erase.ts';
import { runCommand } from '../../../testutils/fixtures/run-client.ts';
import { add, isReady, joining, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { addRandom, expireAndJoin, nodesWith } from './cluster.suite.ts';

it('erases a payload from all files on all nodes, including one that was down', () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    const b = await cluster.start('b', joining(a));
    const c = await cluster.start('c', joining(a));
    await until(
      'all are voters',
      () => a.node.cluster.members().filter(({ isVoter }) => isVoter).length === 3,
    );
    const [secret, other] = [await addRandom(b), await addRandom(c)];
    for (const folder of ['raft', 'segments'])
      await until(`it is in ${folder}`, () => nodesWith(cluster, secret, folder) === 'abc');
    await cluster.stop(c);
    const words = ['erase', '--version', '0', '--reason', 'on request', '-k', 'key-of-the-operator', '-e'];
    expect((await runCommand(addErase, [...words, b.addresses.httpAddr!])).out).toContain(
      'as recorded in event 2',
    );
    await until('running nodes remove the payload', () => nodesWith(cluster, secret) === 'c');
    const again = await cluster.start('c');
    await until('all nodes remove the payload', () => nodesWith(cluster, secret) === '');
    expect(nodesWith(cluster, other)).toBe('abc');
    for (const { node } of [a, b, again]) {
      const { entries } = (await node.reader.list({ from: 0, limit: 2, detail: 'payloads' })).proof;
      expect(entries.map(({ erasedBy, payload }) => erasedBy ?? payload?.length)).toEqual([2, 20_000]);
    }
    await until('c is ready', () => isReady(again));
    expect((await add(again, 'later')).status).toBe(201);
  }));

it('expires payloads but no erasures, so that new nodes can join', () => withTestCluster(expireAndJoin));
