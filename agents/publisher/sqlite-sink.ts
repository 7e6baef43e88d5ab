// A table of snapshots in an SQLite database:
//
//   snapshots(id, created_at, version UNIQUE, payload, signatures)
//
// `payload` is the signed snapshot as one line of JSON. `signatures` has the signature lines of its
// checkpoint. `created_at` is the time in UTC at which the row was written. Each version is stored
// only once, even if it is delivered several times.
//
// The WebAssembly build of SQLite locks with a PATH.lock directory, which other programs ignore and
// which survives a kill. The owner therefore writes its PID to PATH.holder, so that stale locks can
// be removed. Other programs should read a copy or wait until the publisher stops.
import fs, { existsSync, readFileSync, rmdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { type Database } from 'node-sqlite3-wasm';
import { contradict } from '../../src/protocol/snapshot-conflicts.ts';
import { type Trust } from '../../src/protocol/proofs/verify.ts';
import { includingRetired } from '../../src/crypto/retired-key.ts';
import { QedError } from '../../src/base/errors.ts';
import { type Contradiction, type SnapshotLine } from '../runtime/snapshots/snapshot-index.ts';
import { parseLine } from '../../src/gossip/snapshots.ts';
import { verifyLine } from '../store/verify.ts';
import { sinkError, type Sink } from './sink.ts';
import { isRunning } from '../../src/base/is-running.ts';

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
  let db: Database | undefined;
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
    verifyLine(stored, { log: includingRetired(trust.log) });
    onContradiction(found);
  }

  /**
   * Closes the database after a failed write, so that the next attempt sees what is really stored.
   */
  function close(): void {
    try {
      db?.close();
    } finally {
      db = undefined;
      releaseDatabase(path);
    }
  }

  return {
    name,
    async send(entries) {
      try {
        // Writes to a deleted file would succeed, and be lost.
        if (db && inodeNow() !== inode) close();
        if (!db) {
          db = await openDatabase(path);
          db.exec('PRAGMA synchronous = FULL');
          db.exec(TABLE);
          inode = inodeNow();
        }
        insert(db, entries);
      } catch (error) {
        try {
          close();
        } catch {
          // Report the original error instead.
        }
        throw sinkError(name, error);
      }
    },
    async close() {
      await Promise.resolve();
      if (db) close();
    },
  };
}

/** The signature lines of the checkpoint. */
export function signaturesOf(line: string): string {
  const { checkpoint } = parseLine(line);
  return checkpoint.slice(checkpoint.lastIndexOf('\n\n') + 2);
}

/** The caller must call `releaseDatabase`, also if this fails. */
export async function openDatabase(path: string): Promise<Database> {
  holdDatabase(path);
  // Loaded lazily: only the SQLite sink needs it.
  const { default: sqlite } = await import('node-sqlite3-wasm');
  const db = new sqlite.Database(path);
  try {
    rollBackJournal(db);
  } catch (error) {
    db.close();
    throw error;
  }
  return db;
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

function holdDatabase(path: string): void {
  const holderPath = `${path}.holder`;
  const holder = existsSync(holderPath) ? Number(readFileSync(holderPath, 'utf8')) : undefined;
  if (holder !== undefined && holder !== process.pid && isRunning(holder)) {
    throw new QedError('store-locked', `${path} is in use by process ${holder}`, {
      hint: `Stop it. If that process is something else, remove ${holderPath}.`,
    });
  }
  writeFileSync(holderPath, String(process.pid));
  if (existsSync(`${path}.lock`)) rmdirSync(`${path}.lock`);
}

export function releaseDatabase(path: string): void {
  const holderPath = `${path}.holder`;
  if (existsSync(holderPath) && Number(readFileSync(holderPath, 'utf8')) === process.pid)
    rmSync(holderPath, { force: true });
}
