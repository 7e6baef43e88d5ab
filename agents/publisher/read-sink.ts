// Reads the lines of a file or SQLite sink. The caller verifies their signatures.
import { createReadStream, existsSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { type Database } from 'node-sqlite3-wasm';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { parseLine } from '../../src/server/gossip/snapshots.ts';
import { type SinkName } from './sink.ts';
import { openDatabase, signaturesOf } from './sqlite-sink.ts';

export type StoredSink = Exclude<SinkName, { readonly kind: 'ws' }>;

/** Throws if the sink is empty, which is also what remains after everything was deleted. */
export async function* readSink({ kind, path }: StoredSink): AsyncGenerator<string> {
  if (!existsSync(path)) throw new QedError('not-found', `${path} does not exist`);
  let isEmpty = true;
  try {
    for await (const line of kind === 'file' ? fileLines(path) : sqliteLines(path)) {
      isEmpty = false;
      yield line;
    }
  } catch (cause) {
    if (cause instanceof QedError) throw cause;
    throw new QedError('store-failed', `cannot read ${path}: ${reasonOf(cause)}`, { cause });
  }
  if (isEmpty) throw new QedError('not-found', 'the sink has no snapshots');
}

async function* fileLines(path: string): AsyncGenerator<string> {
  const input = createReadStream(path);
  try {
    yield* createInterface({ input, crlfDelay: Infinity });
  } finally {
    input.destroy();
  }
}

async function* sqliteLines(path: string): AsyncGenerator<string> {
  const { db, close } = await openDatabase(path);
  try {
    checkTable(db);
    // One scan without a condition, so that no row can be skipped because of its id.
    const statement = db.prepare(`
      SELECT version, payload, signatures, octet_length(payload) + octet_length(signatures) AS bytes
      FROM snapshots ORDER BY id`);
    try {
      for (const { version, payload, signatures, bytes } of statement.iterate()) {
        if (typeof payload !== 'string')
          throw new QedError('store-corrupt', 'the payload column is not text');
        const line = parseLine(payload);
        const expected = signaturesOf(payload);
        // This build reads text only up to a zero byte, but other programs read all of it.
        const isWhole = bytes === Buffer.byteLength(payload + expected);
        if (line.snapshot.version !== version || expected !== signatures || !isWhole) {
          throw new QedError(
            'store-corrupt',
            `the columns of version ${line.snapshot.version} do not match its payload`,
          );
        }
        yield payload;
      }
    } finally {
      statement.finalize();
    }
  } finally {
    await close();
  }
}

/** A view, a generated column or a false index could show other readers different rows. */
function checkTable(db: Database): void {
  const isPlain =
    db.get('PRAGMA table_list(snapshots)')?.['type'] === 'table' &&
    db.all('PRAGMA table_xinfo(snapshots)').every(({ hidden }) => hidden === 0);
  if (!isPlain) throw new QedError('store-corrupt', 'snapshots is not a plain table');
  if (db.get('PRAGMA integrity_check(1)')?.['integrity_check'] !== 'ok')
    throw new QedError('store-corrupt', 'the database fails its integrity check');
}
