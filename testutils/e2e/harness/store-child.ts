// Child process for crash, locking and disk-full tests of the store. Writes deterministic numbered
// batches that the parent can verify.
//
// - write PATH: writes batches for ever, and prints the number of each when it is acknowledged
// - open PATH: opens, checks and closes the store, and prints { last } or { code, message, hint }
// - guarded PATH: the same, inside `openGuarded` of the parent directory
// - nobody PATH: the same as open, after root has become the user nobody
// - fill PATH: writes until the disk is full, and prints what happened as JSON. To make room, it
//   may delete the file `ballast` beside PATH
import { rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { QedError } from '../../../src/core/base/errors.ts';
import { openGuarded } from '../../../src/server/storage/disk.ts';
import { openLevelStore } from '../../../src/server/storage/level.ts';
import { type Store, type Write } from '../../../src/server/storage/store.ts';
import { seededRandom } from '../../fixtures/random.ts';

const NOBODY = 65_534;
const COUNTER = Uint8Array.of(255);
/** The buffer is small, so that tables are written and merged within seconds. */
const WRITE_BUFFER_BYTES = 256 * 1024;

export const openSmall = (path: string): Promise<Store> =>
  openLevelStore(path, { writeBufferBytes: WRITE_BUFFER_BYTES });

/**
 * Batch n writes three keys of its own, overwrites the counter, and deletes one key of the batch
 * before it.
 */
export function numberedBatch(n: number): Write[] {
  const counter: Write = { type: 'put', key: COUNTER, value: new TextEncoder().encode(String(n)) };
  const before: Write = { type: 'del', key: keyOf(n - 1, 2) };
  return [
    ...[0, 1, 2].map((i): Write => ({ type: 'put', key: keyOf(n, i), value: valueOf(n, i) })),
    counter,
    before,
  ];
}

/** Returns the last batch number. Throws unless the store matches a replay of all batches. */
export async function lastNumbered(store: Store): Promise<number> {
  const counter = store.get(COUNTER);
  const last = counter === undefined ? 0 : Number(new TextDecoder().decode(counter));
  const expected = new Map<string, Uint8Array>();
  for (let n = 1; n <= last; n++) {
    for (const write of numberedBatch(n)) {
      if (write.type === 'put') expected.set(hex(write.key), write.value);
      else expected.delete(hex(write.key));
    }
  }
  for await (const [key, value] of store.range({})) {
    const right = expected.get(hex(key));
    if (right === undefined || Buffer.compare(right, value) !== 0) throw new Error(`wrong at ${hex(key)}`);
    if (Buffer.compare(right, store.get(key) ?? new Uint8Array()) !== 0)
      throw new Error(`wrong get ${hex(key)}`);
    expected.delete(hex(key));
  }
  const [missing] = expected.keys();
  if (missing !== undefined) throw new Error(`${missing} is missing`);
  return last;
}

export function keyOf(n: number, i: number): Uint8Array {
  return Uint8Array.of(n >> 16, n >> 8, n, i);
}

export function valueOf(n: number, i: number): Uint8Array {
  const random = seededRandom(n * 3 + i);
  const value = new Uint8Array(random.below(3000)).fill(n);
  value.set(random.bytes(Math.min(value.length, 64)));
  return value;
}

function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex');
}

/** Writes until a write fails. */
async function writeOn(store: Store, from: number, acknowledged: (n: number) => void): Promise<unknown> {
  for (let n = from; ; n++) {
    try {
      await store.write(numberedBatch(n), { durable: n % 3 !== 0 });
    } catch (error) {
      return error;
    }
    acknowledged(n);
  }
}

async function write(path: string): Promise<void> {
  const store = await openSmall(path);
  throw await writeOn(store, (await lastNumbered(store)) + 1, (n) => process.stdout.write(`${n}\n`));
}

const guarded = (path: string): Promise<unknown> =>
  open(path, () => openGuarded(dirname(path), () => openSmall(path)));

async function open(path: string, openStore = openSmall): Promise<unknown> {
  try {
    const store = await openStore(path);
    const last = await lastNumbered(store);
    await store.close();
    return { last };
  } catch (error) {
    return described(error);
  }
}

async function nobody(path: string): Promise<unknown> {
  // Loads LevelDB first, because the project may be in a directory that only root can read.
  await open(`${path}-of-root`);
  process.setgid?.(NOBODY);
  process.setuid?.(NOBODY);
  return open(path);
}

async function fill(path: string): Promise<unknown> {
  const store = await openSmall(path);
  let acknowledged = 0;
  const failed = described(await writeOn(store, 1, (n) => (acknowledged = n)));
  const then = described(await store.write([]).catch((error: unknown) => error));
  await store.close();
  const whileFull = await open(path);
  rmSync(join(dirname(path), 'ballast'));
  const again = await openSmall(path);
  const kept = await lastNumbered(again);
  await again.write(numberedBatch(kept + 1));
  await again.close();
  return { acknowledged, failed, then, whileFull, kept, next: await open(path) };
}

function described(error: unknown): unknown {
  if (!(error instanceof QedError)) throw error;
  return { code: error.code, message: error.message, hint: error.hint };
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [mode, path = ''] = process.argv.slice(2);
  const work = { write, open, guarded, nobody, fill }[mode ?? ''];
  if (!work) throw new Error('usage: store-child write|open|guarded|nobody|fill PATH');
  void work(path).then((result) => console.log(JSON.stringify(result)));
}
