// Checks everything in a sink with only the vkey: every line must be signed by the log, no version
// may have two histories, and the columns of a database must match its payload.
import { createReadStream, existsSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { contradict } from '../../src/protocol/snapshot-conflicts.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { type Trust } from '../../src/protocol/proofs/verify.ts';
import { QedError } from '../../src/base/errors.ts';
import { parseLine } from '../../src/gossip/snapshots.ts';
import { requireSnapshots, verifyLine } from '../store/verify.ts';
import { type SinkName } from './sink.ts';
import { holdDatabase, releaseDatabase, signaturesOf } from './sqlite-sink.ts';

export interface SinkChecked {
  readonly snapshots: number;
  readonly versions: number;
  readonly first: number | undefined;
  readonly last: number | undefined;
  /** Snapshots that came after one with a higher version. */
  readonly late: number;
}

/** Throws on the first invalid line, or if there is none to verify. */
export async function checkSink(sink: SinkName, trust: Trust): Promise<SinkChecked> {
  const heads = new Map<number, Pick<SignedSnapshot, 'snapshot'>>();
  let snapshots = 0;
  let late = 0;
  let first: number | undefined;
  let last: number | undefined;
  for await (const line of linesOf(sink)) {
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

function linesOf(sink: SinkName): AsyncIterable<string> {
  if (sink.kind === 'ws')
    return wsLines(`ws://${sink.host ?? '127.0.0.1'}:${sink.port}/?from=oldest&follow=0`);
  if (!existsSync(sink.path)) throw new QedError('option-malformed', `${sink.path} does not exist`);
  return sink.kind === 'file'
    ? createInterface({ input: createReadStream(sink.path), crlfDelay: Infinity })
    : sqliteLines(sink.path);
}

async function* sqliteLines(path: string): AsyncGenerator<string> {
  const { default: sqlite } = await import('node-sqlite3-wasm');
  holdDatabase(path);
  const db = new sqlite.Database(path, { fileMustExist: true });
  try {
    // One scan without a condition, so that no row can be skipped because of its id.
    const statement = db.prepare('SELECT version, payload, signatures FROM snapshots ORDER BY id');
    try {
      for (const { version, payload, signatures } of statement.iterate()) {
        if (typeof payload !== 'string')
          throw new QedError('store-corrupt', 'the payload column is not text');
        const line = parseLine(payload);
        if (line.snapshot.version !== version || signaturesOf(payload) !== signatures) {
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
    db.close();
    releaseDatabase(path);
  }
}

async function* wsLines(url: string): AsyncGenerator<string> {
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
  for (;;) {
    for (const line of lines.splice(0)) yield line;
    socket.resume();
    if (lines.length > 0) continue;
    if (state.end === 'ended') return;
    if (state.end) throw state.end;
    await new Promise<void>((resolve) => (wake = resolve));
  }
}
