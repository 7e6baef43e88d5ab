// Opens trees whose images were written with more memory.
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { replaceMethod } from '../../../../testutils/fakes/replace-method.ts';
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { memoryDisk } from '../../storage/memory.ts';
import { HyperTree } from '../../../core/trees/hyper/tree.ts';
import { add, leafFiles, MEMORY, open, rootOf, TUNING } from './open-hyper.suite.ts';
import { TreeStore } from './tree-store.ts';

const bytesIn = (path: string) =>
  leafFiles(path).reduce((sum, name) => sum + statSync(join(path, name)).size, 0);

describe('a log', () => {
  const disk = memoryDisk();
  let source = '';
  let root = '';
  let digests: readonly Uint8Array[] = [];

  beforeAll(async () => {
    source = mkdtempSync(join(tmpdir(), 'qed-test-'));
    const { log } = await open(disk, source);
    digests = await add(log, 8);
    root = rootOf(log);
    await log.close();
  });
  afterAll(() => rmSync(source, { recursive: true }));

  const withCopy = (test: (path: string) => Promise<void>) =>
    withTempDir((path) => {
      cpSync(source, path, { recursive: true });
      return test(path);
    });

  it('stays within the smaller limit without a rebuild, and spills only once', () =>
    withCopy(async (path) => {
      expect(statSync(join(path, 'image')).size).toBeGreaterThan(5 * MEMORY);
      const files: string[][] = [];
      for (let starts = 0; starts < 2; starts++) {
        const { log, events } = await open(disk, path, MEMORY);
        const { hyper, index } = log.balloon;
        // The allocated bytes are the peak, because a tree never returns memory.
        expect(hyper.allocatedBytes + index.allocatedBytes).toBeLessThan(0.7 * MEMORY);
        expect([rootOf(log), events]).toEqual([root, []]);
        const versions = digests.map((digest) => log.balloon.membership(digest).proof.version);
        expect(versions).toEqual(digests.map((_, i) => 1000 * (i + 1) - 1));
        files.push(leafFiles(path));
        await log.close();
      }
      expect(files[1]).toEqual(files[0]);
    }));

  it('loads images as they are if they only just exceed the limit', () =>
    withCopy(async (path) => {
      const { log } = await open(disk, path, 0.9 * statSync(join(path, 'image')).size);
      expect(leafFiles(path)).toEqual([]);
      await log.close();
    }));

  it('notices a damaged image', () =>
    withCopy(async (path) => {
      const bytes = readFileSync(join(path, 'image'));
      bytes[bytes.length - 1]! ^= 1;
      writeFileSync(join(path, 'image'), bytes);
      const { log, events } = await open(disk, path, MEMORY);
      expect([rootOf(log), events[0]]).toMatchObject([
        root,
        { why: expect.stringContaining('checksum') as unknown },
      ]);
      await log.close();
    }));

  it('keeps the image if the leaves cannot be written', () =>
    withCopy(async (path) => {
      const restore = replaceMethod(HyperTree.prototype, 'loadSpilling', (load, ...parameters) => {
        mkdirSync(join(path, 'leaves-1'));
        return load(...parameters);
      });
      await expect(open(disk, path, MEMORY).finally(restore)).rejects.toMatchObject({
        code: 'store-failed',
        hint: expect.stringContaining('Raise --memory') as unknown,
      });
      expect(existsSync(join(path, 'image'))).toBe(true);
    }));
});

it.each([false, true])('spills a tree that has leaves in files already (latest wins: %s)', (latestWins) =>
  withTempDir(async (path) => {
    const keys = seededRandom(5).bytes(32 * 9_000);
    const reference = new HyperTree(hash, { latestWins });
    const common = { hash, path, latestWins, tuning: { ...TUNING, movedLeaves: 1_500 } };
    const openStore = (memory: number) =>
      new TreeStore({ ...common, memory, persist: () => Promise.resolve(), onFailure: () => undefined });

    /** Half of each batch repeats keys of the one before. */
    async function grow(store: TreeStore, batches: number): Promise<void> {
      for (let i = 0; i < batches; i++) {
        const first = reference.version;
        const batch = keys.subarray(16 * first, 16 * first + 32 * 1_000);
        const versions = Float64Array.from({ length: 1_000 }, (_, at) => first + at);
        for (const tree of [reference, store.tree]) {
          if (latestWins) tree.stageLatest(batch, { versions, counts: versions.map(() => 1) }, first + 1_000);
          else tree.stage(batch, first);
          tree.commit();
        }
        await store.maintain();
      }
    }

    const author = openStore(250_000);
    await grow(author, 12);
    await author.close();
    expect([author.tree.filed > 0, author.tree.filed < author.tree.size]).toEqual([true, true]);

    const store = openStore(40_000);
    const { tree } = store;
    await store.load(Infinity, 40_000, () => undefined);
    expect(tree.allocatedBytes).toBeLessThan(30_000);
    expect(bytesIn(path)).toBe(tree.size * (latestWins ? 48 : 40));
    expect(() => [...tree.check()]).not.toThrow();
    await grow(store, 4);
    expect(tree.root).toEqual(reference.root);
    for (let at = 0; at < keys.length; at += 32 * 97) {
      const key = keys.subarray(at, at + 32);
      expect(tree.prove(key)).toEqual(reference.prove(key));
      if (latestWins) expect(tree.latest(key)).toEqual(reference.latest(key));
    }
    await store.stop();
  }),
);

describe('a forged copy', () => {
  const source = new HyperTree(hash);
  source.stage(seededRandom(6).bytes(32 * 7), 0);
  source.commit();
  const { head, pieces } = source.copy();
  const original = Array.from(pieces, (piece) => piece.slice());

  /** The copy has one node, whose words are its two children and its depth. */
  it.each<[string, (nodes: Int32Array, cells: Int32Array) => unknown, number?]>([
    ['invalid depth', (nodes) => (nodes[0] = 0)],
    ['invalid depth', (nodes) => (nodes[2] = 256)],
    ['out of order', (nodes) => (nodes[1] = nodes[0]!)],
    ['invalid size', (nodes, cells) => (cells[16 * ~nodes[0]!] = 7)],
    ['invalid size', (nodes, cells) => (cells[16 * ~nodes[0]!] = 0)],
    ['number of leaves', () => undefined, 8],
  ])('is refused: %s', (message, forge, size = 7) => {
    const forged = original.map((piece) => piece.slice());
    forge(forged[0]!, forged[1]!);
    const load = () => [
      ...new HyperTree(hash, { memory: 1 }).loadSpilling(
        { ...head, size },
        (piece, at, to) => to.set(forged[piece]!.subarray(at, at + to.length)),
        () => ({ file: 1, first: 0 }),
      ),
    ];
    expect(load).toThrow(message);
    expect(codeOf(load)).toBe('store-corrupt');
  });
});
