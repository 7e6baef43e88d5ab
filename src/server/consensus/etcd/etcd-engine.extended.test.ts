// Failure modes of an external etcd: compaction, foreign writes, outages, data loss and restores.
import { nodesOnEtcd, type NodesOnEtcd } from '../../../../testutils/fixtures/etcd-nodes.ts';
import { etcdMissing, openEtcd, type TestEtcd } from '../../../../testutils/e2e/harness/etcd.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { type ClusterEngine, type NodeHooks } from '../cluster-engine.ts';
import { type CommittedRecord } from '../engine.ts';
import { nodeClock } from '../../../core/base/clock.ts';
import { openEtcdClient } from './client.ts';
import { compact } from './compaction.ts';
import { inspectEtcd } from './registration.ts';
import { removeMember } from './removal.ts';
import { base64, idOf, LogKeys, put, under } from './key-layout.ts';
import { loggerTo } from '../../../../testutils/fixtures/silent-logger.ts';

const bytesOf = (text: string): Uint8Array => new Uint8Array(Buffer.from(text));
const textOf = ({ payload }: CommittedRecord): string => Buffer.from(payload).toString();
const noBytes = (): Promise<undefined> => Promise.resolve(undefined);

interface Node {
  readonly engine: ClusterEngine;
  readonly records: CommittedRecord[];
  readonly events: string[];
  /** The position from which a node would resume. */
  readonly hooks: () => Partial<NodeHooks>;
}

async function open(nodes: NodesOnEtcd, nodeId: string, before?: Node): Promise<Node> {
  const records = [...(before?.records ?? [])];
  const events: string[] = [];
  const engine = await nodes.open(nodeId, {
    appliedIndex: 0,
    serve: noBytes,
    logger: loggerTo((line) => events.push(line)),
    ...before?.hooks(),
  });
  let position = before?.hooks().appliedIndex ?? 0;
  void (async () => {
    for (;;) {
      const next = await engine.committed(position);
      if ('missing' in next) throw new Error('nothing can be missing');
      records.push(...next.records);
      position = next.upTo;
    }
  })().catch(() => undefined);
  return {
    engine,
    records,
    events,
    hooks() {
      const last = records.at(-1);
      return last
        ? {
            appliedIndex: last.index,
            lastRecord: { index: last.index, isSame: (record) => Buffer.compare(record, last.payload) === 0 },
          }
        : {};
    },
  };
}

async function add({ engine, records }: Node, text: string): Promise<void> {
  await until('there is a way', () => engine.status().routeId !== undefined);
  let dueAt = 0;
  await until(`${text} is applied`, () => {
    if (performance.now() > dueAt && engine.submit(bytesOf(text))) dueAt = performance.now() + 1_000;
    return records.some((record) => textOf(record) === text);
  });
}

async function addSome(node: Node, name: string, count = 10): Promise<string[]> {
  const texts = Array.from({ length: count }, (_, at) => `${name} ${at}`);
  for (const text of texts) await add(node, text);
  return texts;
}

const describeHere = etcdMissing === undefined ? describe : describe.skip;
describeHere(`a log on etcd${etcdMissing === undefined ? '' : `: skipped, ${etcdMissing}`}`, () => {
  let etcd: TestEtcd;
  let nodes: NodesOnEtcd;
  const opened: Node[] = [];
  async function openOne(nodeId: string, before?: Node): Promise<Node> {
    const node = await open(nodes, nodeId, before);
    opened.push(node);
    return node;
  }
  /** A failure detected by the first poll makes opening fail. */
  async function expectLoss(opening: Promise<Node>): Promise<void> {
    const failed = await opening.then(
      async ({ engine }) => {
        await until('the failure is detected', () => engine.status().failure !== undefined);
        return engine.status().failure;
      },
      (error: unknown) => error,
    );
    expect(failed).toMatchObject({ code: 'etcd-lost' });
  }
  const readView = async () => (await inspectEtcd(nodes.target))!;
  const untilVoters = (count: number) =>
    until(`there are ${count} voters`, async () => (await readView()).durable.size === count);
  const keysOfLog = () => new LogKeys('qed', 'example.org/log').of(nodes.entered('a').life);
  beforeEach(async () => {
    etcd = await openEtcd();
    nodes = nodesOnEtcd(etcd);
  });
  afterEach(async () => {
    await Promise.all(opened.splice(0).map(({ engine }) => engine.close()));
    await etcd.close();
  });

  it('loses no records under continuous compaction and defragmentation', async () => {
    const a = await openOne('a');
    let isCancelled = false;
    const compacting = (async () => {
      while (!isCancelled) {
        const { header } = (await etcd.call('kv/range', { key: base64('x') })) as {
          header: { revision: string };
        };
        await etcd.call('kv/compaction', { revision: header.revision, physical: true });
        await etcd.call('maintenance/defragment', {});
      }
    })();
    const texts = await addSome(a, 'compacted', 50);
    const b = await openOne('b');
    texts.push(...(await addSome(b, 'later')));
    await until('both have all', () => [a, b].every(({ records }) => records.length === texts.length));
    isCancelled = true;
    await compacting;
    expect(b.records).toEqual(a.records);
    expect(a.records.map(textOf)).toEqual(texts);
  });

  it('does not elect a node that needs compacted records', async () => {
    const a = await openOne('a');
    await addSome(a, 'compacted', 3);
    const upTo = a.records.at(-1)!.index;
    await a.engine.compact(upTo);
    await until('the records are compacted', async () => (await readView()).compacted > 0);
    await a.engine.close();
    const log = await nodes.open('b', { appliedIndex: 0, serve: noBytes, logger: loggerTo(() => undefined) });
    try {
      expect(await log.committed(0)).toEqual({ missing: upTo });
      // Each command awaits a poll, in which the node would campaign.
      for (let polls = 0; polls < 3; polls++) await log.remove('unknown');
      expect((await readView()).leader).toBeUndefined();
      void log.committed(upTo).catch(() => undefined);
      await until('it leads after catching up', () => log.status().isLeader);
    } finally {
      await log.close();
    }
  });

  it('steps down while the node is catching up', async () => {
    let isCatchingUp = false;
    const hooks = { appliedIndex: 0, serve: noBytes, logger: loggerTo(() => undefined) };
    const log = await nodes.open('a', { ...hooks, isCatchingUp: () => isCatchingUp });
    try {
      await until('it leads', () => log.status().isLeader);
      isCatchingUp = true;
      await until('there is no leader', async () => (await readView()).leader === undefined);
      isCatchingUp = false;
      await until('it leads again', () => log.status().isLeader);
    } finally {
      await log.close();
    }
  });

  it('resumes after etcd hangs', async () => {
    const a = await openOne('a');
    await addSome(a, 'before');
    etcd.signal('SIGSTOP');
    await until('no route is available', () => a.engine.status().routeId === undefined);
    expect(a.engine.submit(bytesOf('now'))).toBe(false);
    await expect(a.engine.readIndex(AbortSignal.timeout(50))).rejects.toMatchObject({ code: 'no-leader' });
    etcd.signal('SIGCONT');
    await addSome(a, 'after');
    expect(a.engine.status().failure).toBeUndefined();
    expect(a.events.some((line) => line.startsWith('a request to etcd failed'))).toBe(true);
  });

  it('stops without bootstrapping again when etcd loses its data', async () => {
    const a = await openOne('a');
    await addSome(a, 'before');
    await etcd.kill();
    etcd.wipe();
    await etcd.start();
    await until('the failure is detected', () => a.engine.status().failure?.code === 'etcd-lost');
    expect(a.engine.submit(bytesOf('after'))).toBe(false);
    await a.engine.close();
    await expect(openOne('a', a)).rejects.toMatchObject({ code: 'etcd-lost' });
  });

  it('stops when etcd is restored from a backup, even after newer writes', async () => {
    const a = await openOne('a');
    const b = await openOne('b');
    const c = await openOne('c');
    const first = await addSome(a, 'kept');
    await until('all nodes apply the record', () =>
      [b, c].every(({ records }) => records.length === first.length),
    );
    await untilVoters(3);
    await Promise.all([b.engine.close(), c.engine.close()]);
    const restoreSnapshot = etcd.snapshot();
    await addSome(a, 'lost');
    await a.engine.close();
    await restoreSnapshot();
    // Nodes b and c are a majority that never saw the lost records.
    const again = await openOne('b', b);
    await openOne('c', c);
    await addSome(again, 'instead', 30);
    expect(again.engine.status().failure).toBeUndefined();
    await expectLoss(openOne('a', a));
  });

  it('lets new nodes neither confirm a restored etcd nor remove the node that has the lost records', async () => {
    const a = await openOne('a');
    await addSome(a, 'kept', 1);
    await untilVoters(1);
    const restoreSnapshot = etcd.snapshot();
    await addSome(a, 'lost', 1);
    await a.engine.close();
    await restoreSnapshot();
    const b = await openOne('b');
    const c = await openOne('c');
    await until('b and c are connected', () => [b, c].every(({ engine }) => engine.quorumPeers() === 1));
    c.events.length = 0;
    await until(
      'c has tried again',
      () =>
        c.events.filter((line) => line.startsWith('a request to etcd failed')).length > 1 ||
        c.engine.status().routeId !== undefined,
    );
    expect([b, c].map(({ engine }) => engine.status().routeId)).toEqual([undefined, undefined]);
    await expect(b.engine.remove('a')).rejects.toMatchObject({ code: 'no-leader' });
    await expectLoss(openOne('a', a));
  });

  it('neither compacts nor removes on the basis of a stale view', async () => {
    const a = await openOne('a');
    const b = await openOne('b');
    await addSome(a, 'record', 3);
    await untilVoters(2);
    const withDurable = async (at: number) => ({
      ...(await readView()),
      durable: new Map(['a', 'b'].map((name) => [name, a.records[at]!.index])),
    });
    await Promise.all([a.engine.close(), b.engine.close()]);
    const client = openEtcdClient(nodes.target.etcd, nodeClock);
    const run = (view: Awaited<ReturnType<typeof readView>>) =>
      compact(client, keysOfLog(), view, () => false);
    try {
      const older = await withDurable(0);
      const newer = await withDurable(1);
      expect([await run(newer), await run(older)]).toEqual([true, false]);
      const beforeRemoval = await withDurable(2);
      await removeMember(client, keysOfLog(), beforeRemoval, 'b');
      await expect(removeMember(client, keysOfLog(), beforeRemoval, 'a')).rejects.toMatchObject({
        code: 'busy',
      });
      expect(await run(beforeRemoval)).toBe(false);
      expect(await readView()).toMatchObject({ compacted: a.records[1]!.index, members: [{ nodeId: 'a' }] });
    } finally {
      await client.close();
    }
  });

  it('finishes an interrupted compaction', async () => {
    const a = await openOne('a');
    await addSome(a, 'record', 3);
    await etcd.call('kv/txn', { success: [put(keysOfLog().forgotten, String(a.records[2]!.index))] });
    await until('the records are deleted', async () => {
      const { kvs } = (await etcd.call('kv/range', under(keysOfLog().records))) as { kvs?: unknown[] };
      return kvs === undefined;
    });
  });

  it('stops counting a copy that its node has lost', async () => {
    const a = await openOne('a');
    const b = await openOne('b');
    await addSome(b, 'record', 1);
    await untilVoters(2);
    await b.engine.compact(b.records[0]!.index);
    await b.engine.close();
    const empty = await openOne('b');
    await until('b has lowered its revision', async () => (await readView()).durable.get('b') === 0);
    await a.engine.remove('b');
    await empty.engine.compact(b.records[0]!.index);
    expect((await readView()).durable.has('b')).toBe(false);
  });

  it('ignores unauthenticated records and members', async () => {
    const a = await openOne('a');
    await addSome(a, 'before', 3);
    const keys = new LogKeys('qed', 'example.org/log').of(nodes.entered('a').life);
    const nonMember = nodesOnEtcd(etcd, {}, 'another key');
    await expect(open(nonMember, 'x')).rejects.toMatchObject({ code: 'node-mismatch' });
    const forged = bytesOf('forged');
    const writes = [
      put(`${keys.records}${idOf(forged)}.0`, Buffer.concat([forged, Buffer.alloc(32)])),
      put(`${keys.records}nonsense`, 'x'),
      put(`${keys.members}x`, '{"node":{},"mac":""}'),
      put(keys.last, 'x'),
    ];
    await etcd.call('kv/txn', { success: writes });
    const b = await openOne('a2').catch((error: unknown) => error);
    expect(b).toMatchObject({ code: 'node-mismatch' });
    await etcd.call('kv/deleterange', { key: base64(`${keys.members}x`) });
    const c = await openOne('c');
    await addSome(c, 'after', 3);
    await until('both have all', () => [a, c].every(({ records }) => records.length === 6));
    expect(c.records).toEqual(a.records);
    const names = ({ engine }: Node): string =>
      engine
        .members()
        .map(({ nodeId }) => nodeId)
        .join(' ');
    await until('only authentic members are listed', () => names(a) === 'a c' && names(c) === 'a c');
    // Reading continues past the invalid records.
    expect(await c.engine.readIndex()).toBeGreaterThanOrEqual(a.records.at(-1)!.index);
  });

  it('does not register with a log of another format', async () => {
    await etcd.call('kv/txn', {
      success: [put(new LogKeys('qed', 'example.org/log').log, '{"format":"qed etcd v99"}')],
    });
    await expect(openOne('a')).rejects.toThrow('has format 99');
  });

  it('authenticates to etcd and renews an invalidated token', async () => {
    for (const name of ['root', 'qed']) {
      await etcd.call('auth/role/add', { name });
      await etcd.call('auth/user/add', { name, password: 'secret' });
      await etcd.call('auth/user/grant', { user: name, role: name });
    }
    const { key, range_end } = under('qed/');
    await etcd.call('auth/role/grant', { name: 'qed', perm: { permType: 'READWRITE', key, range_end } });
    await etcd.call('auth/enable', {});
    await expect(openOne('a')).rejects.toMatchObject({ code: 'etcd-refused' });
    await expect(open(nodesOnEtcd(etcd, { user: 'qed', password: 'x' }), 'a')).rejects.toMatchObject({
      code: 'etcd-refused',
    });
    nodes = nodesOnEtcd(etcd, { user: 'qed', password: 'secret' });
    const a = await openOne('a');
    await addSome(a, 'before', 3);
    await etcd.kill();
    await etcd.start();
    await addSome(a, 'after', 3);
  });

  it('deletes only records stored by a majority, including their chunks', async () => {
    const a = await openOne('a');
    const b = await openOne('b');
    const keys = new LogKeys('qed', 'example.org/log').of(nodes.entered('a').life);
    const count = async (prefix: string): Promise<number> => {
      const { count: found = '0' } = (await etcd.call('kv/range', {
        ...under(prefix),
        count_only: true,
      })) as {
        count?: string;
      };
      return Number(found);
    };
    await add(a, 'long '.repeat(300_000));
    await addSome(a, 'short', 5);
    await until('b catches up', () => b.records.length === 6);
    expect([await count(keys.records), await count(keys.parts)]).toEqual([6, 1]);
    // An orphaned chunk.
    await etcd.call('kv/txn', { success: [put(`${keys.parts}${'0'.repeat(32)}.1/0`, 'left over')] });
    await addSome(a, 'later', 5);
    const at = a.records[7]!.index;
    await a.engine.compact(at);
    expect(await count(keys.records)).toBe(11);
    await b.engine.compact(at);
    await until(
      'it is deleted',
      async () => (await count(keys.records)) === 3 && (await count(keys.parts)) === 0,
    );
    await until('b has the rest', () => b.records.length === 11);
  });

  it('removes a node only if a majority of the others has the compacted records', async () => {
    const a = await openOne('a');
    const b = await openOne('b');
    const c = await openOne('c');
    await untilVoters(3);
    await c.engine.close();
    await addSome(a, 'compacted', 3);
    await until('b catches up', () => b.records.length === 3 && a.engine.members().length === 3);
    for (const { engine } of [a, b]) await engine.compact(a.records.at(-1)!.index);
    const keys = new LogKeys('qed', 'example.org/log').of(nodes.entered('a').life);
    await until('the records are deleted', async () => {
      const { kvs } = (await etcd.call('kv/range', under(keys.records))) as { kvs?: unknown[] };
      return kvs === undefined;
    });
    await add(a, 'later');
    await expect(b.engine.remove('b')).rejects.toThrow('only 1 of 2 remaining nodes');
    await a.engine.remove('c');
    await a.engine.remove('b');
    await until('only a is left', () => a.engine.members().length === 1);
  });

  it('stops when an uncompacted record is missing', async () => {
    const a = await openOne('a');
    await addSome(a, 'before');
    await a.engine.close();
    const keys = new LogKeys('qed', 'example.org/log').of(nodes.entered('a').life);
    await etcd.call('kv/deleterange', under(keys.records));
    await expectLoss(openOne('a', a));
  });
});
