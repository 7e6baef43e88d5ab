// Checks everything in a sink with only the vkey: every line must be signed by the log, no version
// may have two histories, and the columns of a database must match its payload.
import { createReadStream, existsSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { type Database } from 'node-sqlite3-wasm';
import { contradict } from '../../src/protocol/snapshot-conflicts.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { type Trust } from '../../src/protocol/proofs/verify.ts';
import { QedError } from '../../src/base/errors.ts';
import { parseLine } from '../../src/gossip/snapshots.ts';
import { formatAddress } from '../../src/http/listen.ts';
import { requireSnapshots, verifyLine } from '../store/verify.ts';
import { type SinkName } from './sink.ts';
import { openDatabase, signaturesOf, type OpenDatabase } from './sqlite-sink.ts';

export interface SinkChecked {
  readonly snapshots: number;
  readonly versions: number;
  readonly first: number | undefined;
  readonly last: number | undefined;
  /** Snapshots that came after one with a higher version. */
  readonly late: number;
}

/** The maximum wait for the next message of a WebSocket. */
const IDLE_MS = 30_000;

/** Throws on the first invalid line, or if there is none to verify. */
export async function checkSink(sink: SinkName, trust: Trust, idleMs = IDLE_MS): Promise<SinkChecked> {
  const heads = new Map<number, Pick<SignedSnapshot, 'snapshot'>>();
  let snapshots = 0;
  let late = 0;
  let first: number | undefined;
  let last: number | undefined;
  for await (const line of linesOf(sink, idleMs)) {
    snapshots += 1;
    const { snapshot } = checkLine(line, snapshots, trust);
    const { version } = snapshot;
    if (contradict(heads.get(version) ?? { snapshot }, { snapshot })) {
      throw new QedError(
        'consistency-mismatch',
        `line ${snapshots}: the log has signed two histories for version ${version}`,
      );
    }
    heads.set(version, { snapshot });
    if (last !== undefined && version < last) late += 1;
    first = Math.min(first ?? version, version);
    last = Math.max(last ?? version, version);
  }
  requireSnapshots(snapshots, 'sink');
  return { snapshots, versions: heads.size, first, last, late };
}

function checkLine(line: string, number: number, trust: Trust): SignedSnapshot {
  try {
    return verifyLine(line, trust);
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    throw new QedError(error.code, `line ${number}: ${error.message}`, { cause: error });
  }
}

function linesOf(sink: SinkName, idleMs: number): AsyncIterable<string> {
  if (sink.kind === 'ws') {
    const address = formatAddress({ host: sink.host ?? '127.0.0.1', port: sink.port });
    return wsLines(`ws://${address}/?from=oldest&follow=0`, idleMs);
  }
  if (!existsSync(sink.path)) throw new QedError('option-malformed', `${sink.path} does not exist`);
  return sink.kind === 'file'
    ? createInterface({ input: createReadStream(sink.path), crlfDelay: Infinity })
    : sqliteLines(sink.path);
}

async function* sqliteLines(path: string): AsyncGenerator<string> {
  let opened: OpenDatabase | undefined;
  try {
    opened = await openDatabase(path);
    const { db } = opened;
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
  } catch (cause) {
    if (cause instanceof QedError) throw cause;
    throw new QedError('store-failed', `cannot read ${path}: ${String(cause)}`, { cause });
  } finally {
    await opened?.close();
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

async function* wsLines(url: string, idleMs: number): AsyncGenerator<string> {
  const { WebSocket } = await import('ws');
  const socket = new WebSocket(url, { handshakeTimeout: 5_000 });
  const lines: string[] = [];
  const state: { end: QedError | 'ended' | undefined } = { end: undefined };
  let wake: () => void = () => undefined;
  socket.on('message', (data: Buffer) => {
    lines.push(data.toString());
    // Apply backpressure to the publisher.
    if (lines.length > 1_000) socket.pause();
    wake();
  });
  socket.on('error', (cause) => {
    state.end ??= new QedError('unreachable', `cannot reach ${url}: ${cause.message}`, { cause });
    wake();
  });
  socket.on('close', (code, reason) => {
    state.end ??=
      code === 1000
        ? 'ended'
        : new QedError('server-failed', `${url} closed with ${code}: ${reason.toString()}`);
    wake();
  });
  const onIdle = (): void => {
    state.end ??= new QedError('unreachable', `${url} sent nothing for ${idleMs / 1_000} seconds`);
    wake();
  };
  try {
    for (;;) {
      for (const line of lines.splice(0)) yield line;
      socket.resume();
      if (lines.length > 0) continue;
      if (state.end === 'ended') return;
      if (state.end) throw state.end;
      const timer = setTimeout(onIdle, idleMs);
      await new Promise<void>((resolve) => (wake = resolve));
      clearTimeout(timer);
    }
  } finally {
    // An open socket would keep the process alive after a failed check.
    socket.terminate();
  }
}
