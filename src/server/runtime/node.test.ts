// A node across restarts, crashes and disk failures. After each of them, everything that was
// acknowledged is verified as an outsider would do it.
import { chmodSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readdir, writeFile } from 'node:fs/promises';
import { crc32 } from 'node:zlib';
import {
  formatIncremental,
  formatMembership,
  formatSignedSnapshot,
} from '../../core/protocol/proofs/proof.ts';
import {
  verifyIncremental,
  verifyMembership,
  verifySignedSnapshot,
} from '../../core/protocol/proofs/verify.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { parseVkey } from '../../core/crypto/vkey.ts';
import { createKeyFiles } from '../../core/crypto/keys.ts';
import { LOG_KEY } from '../../core/crypto/vkey.ts';
import { QedError } from '../../core/base/errors.ts';
import { crashDisk } from '../storage/memory.ts';
import { encodeComparison } from '../state/record.ts';
import { codeOf, codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { NATIVE } from '../../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import {
  openTestApi,
  openTestNode,
  testDisks,
  type TestDisks,
} from '../../../testutils/fixtures/test-node.ts';
import { reserve } from '../http-toolkit/listen.ts';
import { createMetrics } from '../http-toolkit/metrics.ts';
import { type Node } from './node.ts';
import { openNode, type OpenNodeOptions } from './startup/open-node.ts';
import { TABLES } from '../administration/tables.ts';
import { silent } from '../../../testutils/fixtures/silent-logger.ts';
import { nativeDigest } from '../../core/crypto/hash-node.ts';
import { seedList } from '../../../testutils/fixtures/seeds.ts';

const trustIn = (node: Node) => ({ log: parseVkey(node.identity.signer.vkey) });

function add(node: Node, ...events: string[]) {
  const eventDigests = Buffer.concat(events.map((event) => nativeDigest(event)));
  return node.writer.add({ key: undefined, eventDigests, events: events.map((event) => Buffer.from(event)) });
}

/** What a client keeps about an acknowledged event. */
interface Receipt {
  readonly event: string;
  readonly version: number;
  readonly signed: unknown;
}

async function addWithReceipt(node: Node, event: string): Promise<Receipt> {
  const { versionFirst, snapshotVersion } = await add(node, event);
  const { signedSnapshot } = node.reader.signed(snapshotVersion);
  return { event, version: versionFirst, signed: formatSignedSnapshot(signedSnapshot) };
}

/**
 * Checks that each event can be proved at its version, and that all snapshots seen so far are
 * consistent with the current one.
 */
function checkReceipts(node: Node, receipts: readonly Receipt[]): void {
  const trust = trustIn(node);
  const present = verifySignedSnapshot(
    formatSignedSnapshot(node.reader.latest().signedSnapshot),
    trust,
    NATIVE,
  ).snapshot;
  for (const { event, version, signed } of receipts) {
    const eventDigest = nativeDigest(event);
    const { proof, signed: now } = node.reader.membership(eventDigest);
    const json = formatMembership({ proof, signedSnapshot: now.signedSnapshot });
    expect(verifyMembership(json, { eventDigest }, trust, NATIVE)).toMatchObject({ exists: true, version });
    const { snapshot } = verifySignedSnapshot(signed, trust, NATIVE);
    const growth = formatIncremental(node.reader.incremental(snapshot.version, present.version));
    verifyIncremental(growth, { start: snapshot, end: present }, NATIVE);
  }
}

it('has the same state after a restart', async () => {
  const disks = testDisks();
  const { node } = await openTestNode({ disks });
  const receipts = [await addWithReceipt(node, 'a'), await addWithReceipt(node, 'b')];
  const latest = node.reader.latest().json;
  await node.close();
  const { node: again } = await openTestNode({ disks });
  expect(again.reader.latest().json).toBe(latest);
  expect(Uint8Array.from((await again.reader.payloads([1]))[0]!.payload)).toEqual(encodeUtf8('b'));
  checkReceipts(again, receipts);
  receipts.push(await addWithReceipt(again, 'c'));
  checkReceipts(again, receipts);
  await again.close();
});

it('loses no acknowledged event in a power failure', async () => {
  for (const seed of seedList(1)) {
    const random = seededRandom(seed);
    let disks: TestDisks = testDisks();
    const receipts: Receipt[] = [];
    for (let round = 0; round < 2; round++) {
      const { node } = await openTestNode({ disks });
      if (receipts.length > 0) checkReceipts(node, receipts);
      disks.log.faults = { powerOffAt: disks.log.steps + 200 + random.below(3000) };
      for (let at = 0; at < 20; at++) {
        const burst = Array.from(
          { length: 1 + random.below(4) },
          (_, one) => `${seed} ${round} ${at} ${one}`,
        );
        const responses = await Promise.allSettled(burst.map((event) => addWithReceipt(node, event)));
        for (const response of responses) if (response.status === 'fulfilled') receipts.push(response.value);
      }
      // The process dies: nothing is closed, and both disks keep only what was durable, and perhaps
      // more.
      crashDisk(disks.store, random.below(3));
      disks = { ...disks, log: disks.log.restart(random.chance(0.5) ? 'synced' : 'any', random) };
      await node.close().catch(() => undefined);
    }
    const { node } = await openTestNode({ disks });
    try {
      checkReceipts(node, receipts);
      expect(new Set(receipts.map(({ version }) => version)).size).toBe(receipts.length);
    } catch (error) {
      throw new Error(`seed ${seed}`, { cause: error });
    }
    await node.close();
  }
});

it('keeps timestamps monotonic when the clock is set back', async () => {
  const start = Date.now();
  let time = start;
  const { node } = await openTestNode({ now: () => time });
  for (const passed of [1000, 2000, 500, 1500, 2500]) {
    time = start + passed;
    await add(node, `after ${passed} ms`);
  }
  const logged = [0, 1, 2, 3, 4].map(node.reader.entry);
  expect(logged.map((entry) => entry.time - start)).toEqual([1000, 2000, 2000, 2000, 2500]);
  await node.close();
});

it('rejects appends while its clock is decades off, then recovers', async () => {
  const disks = testDisks();
  let time = Date.now();
  let { node, logged } = await openTestNode({ disks, now: () => time });
  await add(node, 'before');
  for (const wrong of [0, Date.UTC(2095, 1)]) {
    time = wrong;
    expect(await codeOfPromise(add(node, 'wrong'))).toBe('clock-wrong');
    expect(node.health.status()).toMatchObject({ isReady: false, error: { code: 'clock-wrong' } });
  }
  expect(logged.join()).toContain('because of clock skew');
  // Without peers, a two-year gap is accepted.
  time = Date.now() + 2 * 366 * 864e5;
  await node.close();
  ({ node } = await openTestNode({ disks, now: () => time }));
  const { versionFirst } = await add(node, 'after a long sleep');
  expect(node.reader.entry(versionFirst).time).toBe(time);
  // The clock was wrong after all. The log continues, and reports that its times are unreliable.
  await node.close();
  ({ node, logged } = await openTestNode({ disks }));
  expect(logged.join()).toContain('in the future');
  expect(node.reader.entry((await add(node, 'now')).versionFirst).time).toBe(time);
  await node.close();
});

it('rejects appends but serves reads on a full disk, and recovers after a restart', async () => {
  const disks = testDisks();
  const { node, logged } = await openTestNode({ disks });
  const receipts = [await addWithReceipt(node, 'before')];
  disks.log.faults = { capacity: 2000 };
  let code: string = 'accepted';
  const many = Array.from({ length: 500 }, (_, at) => `one of many ${at}`);
  for (let at = 0; code === 'accepted' && at < 20; at++) {
    const adding = addWithReceipt(node, `event ${at}`).then(async (receipt) => {
      receipts.push(receipt);
      await add(node, ...many);
    });
    code = await codeOfPromise(adding);
  }
  // Only the next start shows whether that record is in the log.
  expect(code).toBe('outcome-unknown');
  expect(node.health.status()).toMatchObject({ isReady: false, error: { code: 'store-full' } });
  expect(await codeOfPromise(add(node, 'more'))).toBe('store-full');
  expect(logged.filter((line) => /rejects appends|STOPPED SERVING/.test(line))).toHaveLength(1);
  checkReceipts(node, receipts);
  await node.close();
  disks.log.faults = {};
  const { node: again } = await openTestNode({ disks });
  expect(again.health.status().isReady).toBe(true);
  checkReceipts(again, receipts);
  receipts.push(await addWithReceipt(again, 'after'));
  checkReceipts(again, receipts);
  await again.close();
});

it('does not expose a speculative record when the fsync fails', async () => {
  const disks = testDisks();
  let refuse: ((error: Error) => void) | undefined;
  let isHeld = false;
  const log = {
    ...disks.log,
    async open(path: string) {
      const file = await disks.log.open(path);
      return {
        ...file,
        sync: () => (isHeld ? new Promise<void>((_, reject) => (refuse = reject)) : file.sync()),
      };
    },
  };
  const { app, node, state, close } = await openTestApi({ disks: { ...disks, log } });
  const receipts = [await addWithReceipt(node, 'before')];
  let planned: unknown;
  const { prepare } = state;
  Object.assign(state, { prepare: (payload: Uint8Array) => (planned = prepare(payload)) });
  const paths = ['/snapshots/latest', '/checkpoint', '/tile/0/000.p/1', '/tile/entries/000.p/1'];
  const view = async (): Promise<unknown> => {
    const responses = await Promise.all(paths.map((url) => app.inject({ url })));
    return responses.map(({ statusCode, body }) => [statusCode, body]);
  };
  const before = await view();
  isHeld = true;
  const adding = codeOfPromise(add(node, 'lost'));
  await until('the record is prepared', () => planned !== undefined);
  expect(planned).toMatchObject({ version: 1 });
  expect(await view()).toEqual(before);
  expect((await app.inject({ url: '/tile/0/000.p/2' })).statusCode).toBe(404);
  expect(node.reader.membership(nativeDigest('lost')).proof.exists).toBe(false);
  refuse!(new Error('the disk is gone'));
  expect(await adding).toBe('outcome-unknown');
  expect(await view()).toEqual(before);
  expect(node.reader.membership(nativeDigest('lost')).proof.exists).toBe(false);
  checkReceipts(node, receipts);
  await close();
});

it('rejects appends after a database write fails, and recovers acknowledged events on restart', async () => {
  const disks = testDisks();
  let isFull = false;
  let written = 0;
  const { node } = await openTestNode({
    disks,
    wrapStore: (store) => ({
      ...store,
      async write(writes, options) {
        if (isFull) throw new QedError('store-full', 'no space');
        await store.write(writes, options);
        written += 1;
      },
    }),
  });
  const receipts = [await addWithReceipt(node, 'before')];
  await until('it is in the database', () => written > 0);
  isFull = true;
  // The event is in the replicated log, so it is acknowledged.
  receipts.push(await addWithReceipt(node, 'not written'));
  await until('the node has noticed', () => !node.health.status().isReady);
  expect(node.health.status()).toMatchObject({ isReady: false, error: { code: 'store-full' } });
  expect(await codeOfPromise(add(node, 'more'))).toBe('store-full');
  checkReceipts(node, receipts);
  await node.close();
  isFull = false;
  const { node: again } = await openTestNode({ disks });
  expect(again.reader.membership(nativeDigest('not written')).proof.version).toBe(1);
  expect(again.reader.membership(nativeDigest('more')).proof.exists).toBe(false);
  checkReceipts(again, receipts);
  await again.close();
});

it('refuses a payload that does not match its digest, and keeps serving everything else', async () => {
  const disks = testDisks();
  const { node, state } = await openTestNode({ disks });
  await add(node, 'a');
  await state.flush();
  Object.assign(state.payloads, {
    read: () => Promise.resolve([{ version: 0, payload: encodeUtf8('another'), labels: [] }]),
  });
  await expect(node.reader.payloads([0])).rejects.toMatchObject({ code: 'block-damaged' });
  expect(node.health.status()).toMatchObject({ isReady: true, damage: [{ kind: 'payloads', first: 0 }] });
  expect(state.payloads.edited({ first: 0, end: 1 })).toEqual([0]);
  await node.close();
});

it('stops serving permanently and reports divergence when a state comparison fails', async () => {
  const disks = testDisks();
  const { node, engine, state, logged } = await openTestNode({ disks });
  const receipts = [await addWithReceipt(node, 'a')];
  engine.submit(encodeComparison({ number: 1, stateDigest: state.stateDigest(1)! }));
  receipts.push(await addWithReceipt(node, 'b'));
  checkReceipts(node, receipts);
  engine.submit(encodeComparison({ number: 2, stateDigest: new Uint8Array(32) }));
  await until('it has noticed', () => !node.health.status().isReady);
  expect(node.health.status().error?.code).toBe('diverged');
  expect(codeOf(() => node.reader.latest())).toBe('diverged');
  expect(await codeOfPromise(add(node, 'c'))).toBe('diverged');
  expect(logged.filter((line) => /rejects appends|STOPPED SERVING/.test(line))).toHaveLength(1);
  await node.close();
  // The node starts, to allow inspection, but still rejects requests.
  const { node: again } = await openTestNode({ disks });
  expect(again.health.status().error?.code).toBe('diverged');
  expect(codeOf(() => again.reader.membership(nativeDigest('a')))).toBe('diverged');
  await again.close();
});

it('completes pending appends before closing', async () => {
  const disks = testDisks();
  const { node } = await openTestNode({ disks });
  const proposer = Array.from({ length: 10 }, (_, at) => addWithReceipt(node, `event ${at}`));
  const closed = node.close();
  const receipts = await Promise.all(proposer);
  await closed;
  const { node: again } = await openTestNode({ disks });
  checkReceipts(again, receipts);
  await again.close();
});

describe('on a real directory', () => {
  async function open(path: string, more: Partial<OpenNodeOptions> = {}): Promise<Node> {
    const http = { host: '127.0.0.1', port: 1 };
    const raft = await reserve({
      address: { ...http, port: 0 },
      flag: '--raft-addr',
      allowPortFallback: true,
    });
    const listeners = { raft, http, management: http };
    try {
      const { node } = await openNode({
        tables: TABLES,
        logger: silent,
        path,
        now: Date.now,
        metrics: createMetrics(),
        listeners,
        ...more,
      });
      return node;
    } finally {
      await raft.release();
    }
  }

  async function withNode<T>(
    path: string,
    more: Partial<OpenNodeOptions>,
    work: (node: Node) => T | Promise<T>,
  ): Promise<T> {
    const node = await open(path, more);
    try {
      return await work(node);
    } finally {
      await node.close();
    }
  }

  it('rejects a data directory of another format without modifying it', () =>
    withTempDir(async (path) => {
      await withNode(path, {}, (node) => add(node, 'a'));
      const floor = 'qed store v99\n0\n';
      await writeFile(join(path, 'db', 'FLOOR'), `${floor}${crc32(floor)}\n`);
      const files = async () =>
        (await readdir(path, { recursive: true })).map((name) => [name, statSync(join(path, name)).mtimeMs]);
      const before = await files();
      await expect(open(path)).rejects.toThrow('has format 99');
      expect(await files()).toEqual(before);
    }));

  it('creates and persists its identity at first start, and locks the directory', () =>
    withTempDir(async (directory) => {
      const path = join(directory, 'new', 'data');
      const [vkey, receipt] = await withNode(path, {}, async (node) => {
        const { origin, nodeId, signer } = node.identity;
        expect(signer.vkey.startsWith(`${origin}+`)).toBe(true);
        expect(origin).toMatch(/^qed\.local\/[0-9a-f]{8}$/);
        expect(nodeId).toMatch(/^node-[0-9a-f]{8}$/);
        for (const key of ['log_key.pem', 'node_key.pem'])
          expect(statSync(join(path, key)).mode & 0o777).toBe(0o600);
        expect(readFileSync(join(path, 'log_key.pem.pub'), 'utf8')).toBe(`${signer.vkey}\n`);
        expect(await codeOfPromise(open(path))).toBe('store-locked');
        return [signer.vkey, await addWithReceipt(node, 'a')] as const;
      });
      await withNode(path, {}, (node) => {
        expect(node.identity.signer.vkey).toBe(vkey);
        checkReceipts(node, [receipt]);
      });
    }));

  it('rejects a changed origin, signing key or node id', () =>
    withTempDir(async (path) => {
      const mine = join(path, 'mine.pem');
      const other = join(path, 'other.pem');
      for (const key of [mine, other]) createKeyFiles(key, { name: 'a', type: LOG_KEY });
      const data = join(path, 'data');
      const first = { logKeyPath: mine, origin: 'example.org/log', nodeId: 'one' };
      await withNode(data, first, () => undefined);
      const rows: [Partial<OpenNodeOptions>, string][] = [
        [first, 'accepted'],
        [{ logKeyPath: mine }, 'accepted'],
        [{ ...first, origin: 'example.org/other' }, 'node-mismatch'],
        [{ ...first, nodeId: 'two' }, 'node-mismatch'],
        [{ ...first, logKeyPath: other }, 'node-mismatch'],
        [{}, 'key-missing'],
        [{ logKeyPath: join(path, 'none.pem') }, 'key-missing'],
        [{ ...first, nodeId: 'no/slash' }, 'option-malformed'],
        [{ ...first, origin: 'no space' }, 'name-malformed'],
      ];
      for (const [options, code] of rows) {
        const outcome = codeOfPromise(open(data, options).then((node) => node.close()));
        expect([options, await outcome]).toEqual([options, code]);
      }
    }));

  it('leaves nothing open and nothing changed when it cannot start', () =>
    withTempDir(async (path) => {
      const receipt = await withNode(path, {}, (node) => addWithReceipt(node, 'a'));
      writeFileSync(join(path, 'blocked'), '');
      expect(await codeOfPromise(open(path, { raftPath: join(path, 'blocked') }))).toMatch(/^store-/);
      expect(await codeOfPromise(open(join(path, 'blocked', 'data')))).toBe('store-failed');
      // With another directory for the log, the database has applied records that the log lacks.
      expect(await codeOfPromise(open(path, { raftPath: join(path, 'empty') }))).toBe('store-corrupt');
      chmodSync(join(path, 'log_key.pem'), 0o644);
      expect(await codeOfPromise(open(path))).toBe('key-permissions');
      chmodSync(join(path, 'log_key.pem'), 0o600);
      await withNode(path, {}, (node) => checkReceipts(node, [receipt]));
    }));

  it('reports a data directory that cannot be created', () =>
    withTempDir(async (path) => {
      await writeFile(join(path, 'file'), '');
      expect(await codeOfPromise(open(join(path, 'file', 'data')))).toBe('store-failed');
    }));

  it('does not bootstrap again after an earlier run or a join attempt', () =>
    withTempDir(async (path) => {
      await withNode(path, {}, (node) => addWithReceipt(node, 'a'));
      for (const place of ['db', 'segments', 'raft', 'hyper'])
        rmSync(join(path, place), { recursive: true, force: true });
      expect(await codeOfPromise(open(path))).toBe('store-corrupt');
      const fresh = join(path, 'fresh');
      mkdirSync(fresh, { mode: 0o700 });
      writeFileSync(join(fresh, 'state.json'), '{"state":"joining","vkey":""}');
      expect(await codeOfPromise(open(fresh))).toBe('store-corrupt');
    }));

  it('rebuilds a missing database from the log', () =>
    withTempDir(async (path) => {
      const receipt = await withNode(path, {}, (node) => addWithReceipt(node, 'a'));
      for (const place of ['db', 'segments']) rmSync(join(path, place), { recursive: true });
      await withNode(path, {}, (node) => checkReceipts(node, [receipt]));
    }));
});
