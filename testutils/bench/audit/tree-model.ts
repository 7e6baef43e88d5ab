// A model of a large hyper tree: the real store with a thousandth of the keys and of the memory, so
// that its buckets are as full. Reads hit the page cache, and only inserts are timed.
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type * as Budget from '../../../src/core/base/memory/budget.ts';
import type * as Hashing from '../../../src/core/crypto/hash-node.ts';
import { DIGEST_BYTES } from '../../../src/core/crypto/hash.ts';
import type * as Stores from '../../../src/server/state/hyper-disk/tree-store.ts';
import { seededRandom } from '../../fixtures/random.ts';
import { threadSecondsOf } from '../machine.ts';

const SCALE = 1_000;
export const MODEL_KEYS = 100e6 / SCALE;
const BATCH_KEYS = 100;
const TURN_BATCHES = 20;

interface Side {
  readonly build: string;
  readonly isAudit: boolean;
}

async function openStore(path: string, { build, isAudit }: Side): Promise<Stores.TreeStore> {
  const load = (module: string): Promise<unknown> => import(join(build, 'dist/src', module));
  const { divideMemory } = (await load('base/memory/budget.js')) as typeof Budget;
  const { nativeHash } = (await load('crypto/hash-node.js')) as typeof Hashing;
  const { TreeStore } = (await load('state/hyper-disk/tree-store.js')) as typeof Stores;
  // An older build gives an audit the trees of a node.
  const budget: { trees: number; auditTrees?: number } = divideMemory(2 ** 30);
  const store = new TreeStore({
    hash: nativeHash,
    path,
    latestWins: false,
    memory: (isAudit ? (budget.auditTrees ?? budget.trees) : budget.trees) / SCALE,
    tuning: {
      movedLeaves: MODEL_KEYS,
      imageAfter: [20_000, 20_000],
      imageAtClose: Infinity,
      diskMs: Infinity,
      retryMs: 0,
    },
    persist: () => Promise.resolve(),
    onFailure: assert.ifError,
  });
  await store.load(0, Infinity, () => undefined);
  return store;
}

function mainThreadSeconds(): number {
  // This call makes the kernel bring the thread's counter up to date.
  process.cpuUsage();
  return threadSecondsOf(process.pid);
}

/** Inserts the same keys on each side in turns, and returns their CPU seconds. */
export async function modelSeconds(directory: string, sides: readonly Side[]): Promise<number[]> {
  const stores = await Promise.all(sides.map((side, i) => openStore(join(directory, `${i}`), side)));
  const seconds = sides.map(() => 0);
  const random = seededRandom(1);
  for (let size = 0; size < MODEL_KEYS; size += TURN_BATCHES * BATCH_KEYS) {
    const batches = Array.from({ length: TURN_BATCHES }, () => random.bytes(BATCH_KEYS * DIGEST_BYTES));
    for (const [i, { tree, maintain }] of stores.entries()) {
      for (const keys of batches) {
        const before = mainThreadSeconds();
        tree.stage(keys, tree.version);
        tree.commit();
        seconds[i]! += mainThreadSeconds() - before;
        await maintain();
        await nextTurn();
      }
      assert.deepEqual(tree.root, stores[0]!.tree.root);
    }
  }
  for (const store of stores) await store.stop();
  return seconds;
}

/** True if a tree under this directory has evicted leaves to a file. */
export const hasSpilled = (path: string): boolean =>
  readdirSync(path, { recursive: true, encoding: 'utf8' }).some((name) => name.includes('leaves'));
