// Spools log lines to disk until they are acknowledged. Each file is one batch, sent whole and then
// deleted. Its name is the idempotency key, so a resent batch is logged once, even across restarts.
//
// Lines are written before `append` returns, without fsync. They survive a process crash, but the
// latest can be lost in a machine crash before `sync`.
//
// The name also records `sendEvents`, so that a later process with another setting neither drops
// nor discloses the payloads.
//
// Processes can share the directory. Each recovers the files of processes that have exited. A
// process in another container can look as if it had, so a file is sealed before it is recovered,
// and its owner continues in a new one.
import fs, {
  closeSync,
  constants,
  existsSync,
  fchmodSync,
  fstatSync,
  ftruncateSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { makeDirectorySync } from '../base/make-directory.ts';
import { syncDirectorySync, writeFileAtomicSync } from '../base/atomic-file.ts';
import { reasonOf } from '../base/errors.ts';
import { fieldOf } from '../base/json.ts';
import { isRunning } from '../base/is-running.ts';

export interface Batch {
  /** Unique among all batches of all processes. */
  readonly name: string;
  readonly lines: readonly string[];
  /** When the name was generated, in Unix milliseconds. */
  readonly time: number;
  /** The setting of the process that accepted the lines. */
  readonly sendEvents: boolean;
}

export interface Spool {
  /** Returns the failure reason, or undefined on success. */
  readonly append: (line: string, options?: { readonly ignoreLimit: boolean }) => string | undefined;
  /** Returns the oldest batch and closes it to further appends. */
  readonly next: () => Batch | undefined;
  readonly remove: (batch: Batch) => void;
  /** Replaces the oldest batch with its two halves, each with its own idempotency key. */
  readonly split: (batch: Batch) => void;
  /** Renames the file so that it is kept but no longer sent. Returns its new path. */
  readonly quarantine: (batch: Batch) => string;
  /** Makes all undelivered lines durable. */
  readonly sync: () => void;
}

export interface SpoolOptions {
  readonly directory: string;
  readonly bytesMax: number;
  readonly sendEvents: boolean;
  readonly now: () => number;
  /** Returns a unique hex ID. */
  readonly newId: () => string;
}

/** Requests are limited to 4 MiB, and events are base64-encoded. */
const BATCH_BYTES_MAX = 2 * 1024 * 1024;
const BATCH_LINES_MAX = 5_000;

/** Starts with a timestamp, so that names sort in write order. */
const NAME = /^\d{14}-\d{8}-(?<pid>\d+)-(?:digests-)?[0-9a-f]+\.ndjson$/;
const DIGESTS_ONLY = 'digests-';
const READABLE = 0o400;
const WRITABLE = 0o200;

interface SpoolFile {
  readonly name: string;
  readonly bytes: number;
}

interface OpenBatch {
  readonly name: string;
  readonly file: number;
  bytes: number;
  lines: number;
}

export function openSpool(options: SpoolOptions): Spool {
  const { directory, bytesMax, sendEvents, now, newId } = options;
  makeDirectorySync(directory);
  const pathOf = (name: string): string => join(directory, name);
  const queue = orphanedFiles(directory);
  for (const { name } of queue) seal(pathOf(name));
  let spooledBytes = queue.reduce((sum, { bytes }) => sum + bytes, 0);
  let count = 0;
  let open: OpenBatch | undefined;

  function begin(): OpenBatch {
    const number = String(count++).padStart(8, '0');
    const id = `${sendEvents ? '' : DIGESTS_ONLY}${newId()}`;
    const name = `${String(now()).padStart(14, '0')}-${number}-${process.pid}-${id}.ndjson`;
    return { name, file: openSync(pathOf(name), 'ax', READABLE | WRITABLE), bytes: 0, lines: 0 };
  }

  function finish(): void {
    if (!open) return;
    closeSync(open.file);
    queue.push({ name: open.name, bytes: open.bytes });
    open = undefined;
  }

  function oldest(): SpoolFile | undefined {
    if (queue.length === 0) finish();
    return queue[0];
  }

  function remove({ name }: Pick<Batch, 'name'>): void {
    rmSync(pathOf(name), { force: true });
    dequeue(name);
  }

  function dequeue(name: string): void {
    const at = queue.findIndex((one) => one.name === name);
    if (at !== -1) spooledBytes -= queue.splice(at, 1)[0]!.bytes;
  }

  /** Deterministic, so that another process can repeat it after a crash. */
  function split({ name, lines }: Batch): void {
    const middle = Math.ceil(lines.length / 2);
    const halves = [lines.slice(0, middle), lines.slice(middle)].map((half, i): SpoolFile => {
      const content = `${half.join('\n')}\n`;
      writeFileAtomicSync(pathOf(halfName(name, i)), content);
      return { name: halfName(name, i), bytes: Buffer.byteLength(content) };
    });
    remove({ name });
    for (const half of halves.reverse()) {
      dequeue(half.name);
      queue.unshift(half);
      spooledBytes += half.bytes;
    }
  }

  /** A write error closes the file, so a partial line is always last and is skipped on read. */
  function write(row: Uint8Array): void {
    open ??= begin();
    try {
      for (let at = 0; at < row.length;) at += writeSync(open.file, row, at);
      // After the write, because another process can seal the file at any time.
      if (isSealed(open.file)) {
        ftruncateSync(open.file, open.bytes);
        finish();
        write(row);
        return;
      }
    } catch (error) {
      finish();
      throw error;
    }
    open.bytes += row.length;
    open.lines += 1;
    spooledBytes += row.length;
  }

  return {
    append(line, { ignoreLimit } = { ignoreLimit: false }) {
      const row = Buffer.from(`${line}\n`);
      if (!ignoreLimit && spooledBytes + row.length > bytesMax)
        return `${directory} has ${spooledBytes} undelivered bytes, and the limit is ${bytesMax}`;
      if (open && (open.bytes + row.length > BATCH_BYTES_MAX || open.lines === BATCH_LINES_MAX)) finish();
      try {
        write(row);
        return undefined;
      } catch (error) {
        return `cannot write to ${directory}: ${reasonOf(error)}`;
      }
    },
    next() {
      for (let one = oldest(); one; one = oldest()) {
        const batch = readBatch(pathOf(one.name), one);
        if (!batch || batch.lines.length === 0) remove(one);
        else if (existsSync(pathOf(halfName(one.name, 0)))) split(batch);
        else return batch;
      }
      return undefined;
    },
    remove,
    split,
    quarantine({ name }) {
      const path = pathOf(`${name}.rejected`);
      // Another process may have recovered the same file.
      if (existsSync(pathOf(name))) renameSync(pathOf(name), path);
      dequeue(name);
      return path;
    },
    sync() {
      finish();
      for (const { name } of queue) withFile(pathOf(name), fs.fsyncSync);
      syncDirectorySync(directory);
    },
  };
}

function halfName(name: string, half: number): string {
  return name.replace('.ndjson', `${half}.ndjson`);
}

/**
 * Undefined if another process has already recovered and delivered the file, or if it is a symbolic
 * link, whose target would be disclosed to the log.
 */
function withFile<Result>(path: string, use: (file: number) => Result): Result | undefined {
  let file: number | undefined;
  try {
    file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW);
    return use(file);
  } catch (error) {
    const code = fieldOf(error, 'code');
    if (code === 'ENOENT' || code === 'ELOOP') return undefined;
    throw error;
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

function readBatch(path: string, { name }: SpoolFile): Batch | undefined {
  const lines = withFile(path, (file) => readFileSync(file, 'utf8').split('\n').slice(0, -1));
  if (!lines) return undefined;
  return { name, lines, time: Number.parseInt(name, 10), sendEvents: !name.includes(DIGESTS_ONLY) };
}

/** Batches of exited processes, oldest first. */
function orphanedFiles(directory: string): SpoolFile[] {
  const startedAt = Date.now() - process.uptime() * 1000;
  return readdirSync(directory)
    .sort()
    .flatMap((name) => {
      const pid = Number(NAME.exec(name)?.groups?.['pid']);
      if (Number.isNaN(pid)) return [];
      // A running process deletes its files at any time.
      const stat = statSync(join(directory, name), { throwIfNoEntry: false });
      if (!stat) return [];
      // In a container, a restarted process often gets the same PID.
      const hasEnded = pid === process.pid ? stat.mtimeMs < startedAt : !isRunning(pid);
      return hasEnded ? [{ name, bytes: stat.size }] : [];
    });
}

/** False also if the directory cannot be read, as when it belongs to another user. */
export function hasOrphanedFiles(directory: string): boolean {
  try {
    return orphanedFiles(directory).length > 0;
  } catch {
    return false;
  }
}

function seal(path: string): void {
  try {
    withFile(path, (file) => fchmodSync(file, READABLE));
  } catch {
    // The file system may have no modes. Recovery must still proceed.
  }
}

function isSealed(file: number): boolean {
  const { mode } = fstatSync(file);
  return (mode & WRITABLE) === 0;
}
