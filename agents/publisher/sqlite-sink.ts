// A table of snapshots in an SQLite database:
//
//   snapshots(id, created_at, version UNIQUE, payload, signatures)
//
// `payload` is the signed snapshot as one line of JSON. `signatures` has the signature lines of its
// checkpoint. `created_at` is the time in UTC at which the row was written. Each version is stored
// only once, even if it is delivered several times.
//
// The WebAssembly build of SQLite locks with a PATH.lock directory, which other programs ignore and
// which survives a kill. The owner therefore holds a kernel lock on PATH.holder, so that a stale
// directory can be removed. Other programs should read a copy or wait for the publisher to stop.
import fs, { existsSync, rmdirSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { type Database } from 'node-sqlite3-wasm';
import { contradict } from '../../src/core/protocol/snapshot-conflicts.ts';
import { checkSignedSnapshot, type Trust } from '../../src/core/protocol/proofs/verify.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { type Contradiction, type SnapshotLine } from '../runtime/snapshots/snapshot-index.ts';
import { parseLine } from '../../src/server/gossip/snapshots.ts';
import { nativePrimitives } from '../../src/core/crypto/primitives-node.ts';
import { sinkError, type Sink } from './sink.ts';
import { tryLock } from '../../src/server/archive/store/untrusted-paths.ts';
import { originOf, requireOrigin } from '../runtime/snapshots/signatures.ts';

const TABLE = `
  CREATE TABLE IF NOT EXISTS snapshots (
    id INTEGER PRIMARY KEY,
    created_at TEXT NOT NULL,
    version INTEGER NOT NULL UNIQUE,
    payload TEXT NOT NULL,
    signatures TEXT NOT NULL
  )`;
const INSERT = `
  INSERT INTO snapshots (created_at, version, payload, signatures) VALUES (?, ?, ?, ?)
  ON CONFLICT (version) DO NOTHING`;

export interface SqliteOptions {
  readonly path: string;
  readonly trust: Trust;
  /**
   * Called when a row and a new snapshot of the same version are both signed, but have different
   * histories.
   */
  readonly onContradiction: (found: Contradiction) => void;
  /** Unix time in milliseconds. */
  readonly now: () => number;
}

export function openSqliteSink({ path, trust, onContradiction, now }: SqliteOptions): Sink {
  const name = `sqlite:${path}`;
  let opened: OpenDatabase | undefined;
  let inode: bigint | undefined;
  const inodeNow = () => statSync(path, { bigint: true, throwIfNoEntry: false })?.ino;

  function insert(database: Database, entries: readonly SnapshotLine[]): void {
    const statement = database.prepare(INSERT);
    database.exec('BEGIN IMMEDIATE');
    try {
      for (const { version, line } of entries) {
        const created = new Date(now()).toISOString();
        const { changes } = statement.run([created, version, line, signaturesOf(line)]);
        if (changes === 0) compare(database, version, line);
      }
      database.exec('COMMIT');
    } catch (error) {
      if (database.inTransaction) database.exec('ROLLBACK');
      throw error;
    } finally {
      statement.finalize();
    }
  }

  /** Reports a fork if the existing row for this version has a different root. */
  function compare(database: Database, version: number, line: string): void {
    const row = database.get('SELECT payload FROM snapshots WHERE version = ?', [version]);
    const stored = row === null ? undefined : row['payload'];
    if (typeof stored !== 'string' || stored === line) return;
    const found = { known: parseLine(stored), other: parseLine(line) };
    if (!contradict(found.known, found.other)) return;
    checkSignedSnapshot(found.known, trust, nativePrimitives);
    onContradiction(found);
  }

  /**
   * Closes the database after a failed write, so that the next attempt sees what is really stored.
   */
  async function close(): Promise<void> {
    const closing = opened;
    opened = undefined;
    await closing?.close();
  }

  async function send(entries: readonly SnapshotLine[]): Promise<void> {
    try {
      // Writes to a deleted file would succeed, and be lost.
      if (opened && inodeNow() !== inode) await close();
      if (!opened) {
        opened = await openDatabase(path);
        opened.db.exec('PRAGMA synchronous = FULL');
        opened.db.exec(TABLE);
        const first = opened.db.get('SELECT payload FROM snapshots LIMIT 1')?.['payload'];
        if (typeof first === 'string') requireOrigin(name, originOf(parseLine(first)), trust.log.name);
        inode = inodeNow();
      }
      insert(opened.db, entries);
    } catch (error) {
      // Report the original error instead.
      await close().catch(() => undefined);
      throw sinkError(name, error);
    }
  }

  return { name, send, probe: send, close };
}

/** The signature lines of the checkpoint. */
export function signaturesOf(line: string): string {
  const { checkpoint } = parseLine(line);
  return checkpoint.slice(checkpoint.lastIndexOf('\n\n') + 2);
}

export interface OpenDatabase {
  readonly db: Database;
  /** Also releases the lock. */
  readonly close: () => Promise<void>;
}

export async function openDatabase(path: string): Promise<OpenDatabase> {
  const unlock = await tryLock(resolve(`${path}.holder`));
  if (!unlock)
    throw new QedError('store-locked', `${path} is in use by this or another process`, {
      hint: 'Stop that process, or use a copy of the database.',
    });
  let db: Database | undefined;
  const close = async (): Promise<void> => {
    try {
      db?.close();
    } finally {
      await unlock();
    }
  };
  try {
    if (existsSync(`${path}.lock`)) rmdirSync(`${path}.lock`);
    // Loaded lazily: only the SQLite sink needs it.
    const { default: sqlite } = await import('node-sqlite3-wasm');
    db = new sqlite.Database(path);
    rollBackJournal(db);
    return { db, close };
  } catch (error) {
    await close();
    throw error;
  }
}

/**
 * SQLite rolls back an interrupted commit at the first read, unless a writer holds the lock. This
 * build takes its own lock directory for a writer's, so the directory is hidden during that read.
 */
function rollBackJournal(db: Database): void {
  const { accessSync } = fs;
  fs.accessSync = (path, mode) => {
    if (String(path).endsWith('.lock')) throw new Error('no other process holds the lock');
    accessSync(path, mode);
  };
  try {
    db.get('PRAGMA schema_version');
  } finally {
    fs.accessSync = accessSync;
  }
}
