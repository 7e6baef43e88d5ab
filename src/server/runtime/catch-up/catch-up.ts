// Lets a node that is far behind catch up. It does not copy a database, but fetches the entries it
// lacks from any peer, with their headers and payloads.
//
// Peers are untrusted. The peer's latest snapshot must be signed by the signing key, and the local
// log must be a prefix of it. The replay verifies everything else.
// A malicious peer only costs time: the node keeps its progress and tries another.
//
// A missing payload never stops a catch-up, because the peer may erase payloads meanwhile. It is
// recorded as missing until its erasure is applied or another peer supplies it.
import { type EventProgress } from '../../../core/base/logger.ts';
import { tableWrites } from '../../state/applied-records.ts';
import { parseSignedSnapshot } from '../../../core/protocol/proofs/proof.ts';
import { createRowCheck } from '../../state/idempotency.ts';
import { checkSignedSnapshot } from '../../../core/protocol/proofs/verify.ts';
import { decodeJson } from '../../../core/crypto/encoding.ts';
import { type Verify } from '../../../core/crypto/ed25519.ts';
import { type Hash } from '../../../core/crypto/hash.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { QedError } from '../../../core/base/errors.ts';
import { checkClusterVersion } from '../../../core/base/versions.ts';
import { checkConsistency } from '../../../core/trees/history/verify.ts';
import { ENTRY_BYTES } from '../../../core/trees/history/entry.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { type ImportingState } from '../../state/state-machine.ts';
import { headBytesMax } from './catch-up-protocol.ts';
import {
  type HeaderItem,
  headOf,
  type LogSource,
  type SignedHead,
  type PayloadItem,
} from '../../replay/log-source.ts';
import { replay } from '../../replay/replay.ts';
import { IMPORT_ENTRIES, openStateReplica } from '../../replay/replica.ts';
import { call } from '../../consensus/peers/peer-call.ts';
import { PEER_API } from '../peer-api.ts';

export interface CatchUpOptions {
  /** Default: IMPORT_ENTRIES. */
  readonly chunkEntries?: number | undefined;
  readonly state: ImportingState;
  readonly peers: readonly Peer[];
  /** The minimum record index to reach. */
  readonly index: number;
  readonly log: Verifier;
  readonly hash: Hash;
  readonly verify: Verify;
  readonly signal: AbortSignal;
  readonly now?: (() => number) | undefined;
  readonly onProgress?: (progress: EventProgress) => void;
  /** Called when an unfinished import already has more events than a peer at this index. */
  readonly onImportAhead?: ((index: number) => void) | undefined;
}

type PeerHead = Awaited<ReturnType<typeof fetchHead>>;

/**
 * Brings the database up to the state of a peer. Resolves with the index up to which everything is
 * then stored durably.
 */
export async function catchUp(options: CatchUpOptions): Promise<number> {
  let last: unknown = new QedError('unreachable', 'there is no peer to catch up from');
  for (const peer of options.peers) {
    try {
      await catchUpFrom(peer, options);
      return options.state.position;
    } catch (error) {
      last = error;
      if (options.signal.aborted || options.state.divergence) break;
    }
  }
  throw last;
}

async function catchUpFrom(peer: Peer, options: CatchUpOptions): Promise<void> {
  const { state, signal, chunkEntries: segmentEntries = IMPORT_ENTRIES } = options;
  const head = await fetchHead(peer, options);
  if (state.balloon.size > head.size) {
    if (state.isImporting) {
      await state.flush({ durable: true });
      options.onImportAhead?.(head.position);
    }
    throw new QedError('unreachable', `${peer.nodeId} is behind this node`);
  }
  await verifyPrefix(peer, head, options);
  // Fetch the idempotency table first, because the peer expires its oldest rows.
  await state.importRequests(head.rowsFrom, fetchRows(peer, head, options.signal));
  const source = head.signed && peerSource(peer, head.signed, signal);
  const replica = await openStateReplica(state);
  const settings = { now: options.now, segmentEntries, signal };
  for await (const event of source ? replay(source, replica, settings) : []) {
    if (event.kind === 'violation') throw event.error;
    options.onProgress?.({ step: 'verified', events: event.size, of: head.size });
  }
  const isExpiryPaused = await fetchExpiryPause(peer, head, signal);
  state.importLastIndex(head.lastIndex);
  state.importExpiryPause(isExpiryPaused);
  await state.finishImport(head.position, head.records, head.clusterVersion, head.archiveFloor);
}

async function fetchHead(peer: Peer, options: CatchUpOptions) {
  const { index, log, hash, verify, signal } = options;
  const recordWindow = options.state.records.window;
  const response = await call(
    peer,
    PEER_API.head,
    { index },
    { bytesMax: headBytesMax(recordWindow), signal },
  );
  if (!response) throw invalidResponse(peer, 'head');
  const { clusterVersion, position, count, json } = response;
  checkClusterVersion(clusterVersion);
  const snapshot = json.length > 0 ? parseSignedSnapshot(decodeJson(json)) : undefined;
  if (snapshot) checkSignedSnapshot(snapshot, { log }, { hash, verify });
  const signed = snapshot && headOf(snapshot);
  const size = signed?.size ?? 0;
  const records = tableWrites({ count, rows: response.records }, size, recordWindow);
  if (!records) throw invalidResponse(peer, 'record table');
  // The engine has internal entries, so the last record can precede the requested index.
  return { ...response, signed, size, records, position: Math.max(position, index) };
}

/** Call this after the head. A pause only ends, so the answer misses no record before the head. */
async function fetchExpiryPause(peer: Peer, head: PeerHead, signal: AbortSignal): Promise<boolean> {
  if (head.clusterVersion < PEER_API.expiryPaused.since) return false;
  const isPaused = await call(peer, PEER_API.expiryPaused, {}, { signal });
  if (isPaused === undefined) throw invalidResponse(peer, 'pause of expiry');
  return isPaused;
}

async function* fetchRows(
  peer: Peer,
  { rowsFrom, rowsTo, size }: PeerHead,
  signal: AbortSignal,
): AsyncGenerator<readonly Uint8Array[]> {
  const isRow = createRowCheck(size);
  for (let row = rowsFrom; row < rowsTo;) {
    const rows = await call(peer, PEER_API.requests, { from: row, to: rowsTo }, { signal });
    if (!rows || rows.length === 0 || row + rows.length > rowsTo || !rows.every(isRow))
      throw invalidResponse(peer, 'idempotency table');
    yield rows;
    row += rows.length;
  }
}

/**
 * Verifies that the local log is a prefix of the peer's. A mismatch with every peer means the local
 * log is wrong.
 */
async function verifyPrefix(
  peer: Peer,
  head: PeerHead,
  { state, hash, signal }: CatchUpOptions,
): Promise<void> {
  const { size, root } = state.balloon.view.history;
  if (size === 0 || !head.signed) return;
  const proof = await fetchProof(peer, size, head.size, signal);
  if (checkConsistency(hash, size, root, head.size, head.signed.root, proof)) return;
  throw new QedError(
    'consistency-mismatch',
    `the ${size} local events are not a prefix of the log on ${peer.nodeId}`,
    {
      hint: 'If this happens with every peer, the local data has diverged. Stop the node and run qed rebuild.',
    },
  );
}

function peerSource(peer: Peer, head: SignedHead, signal: AbortSignal): LogSource {
  async function headers(from: number, to: number): Promise<readonly HeaderItem[]> {
    const items = await call(peer, PEER_API.headers, { from, to }, { signal });
    if (!items) throw invalidResponse(peer, 'header page');
    return items;
  }

  async function payloads(from: number, to: number): Promise<PayloadItem[]> {
    const { next = from, rows = [] } = (await call(peer, PEER_API.payloads, { from, to }, { signal })) ?? {};
    if (next <= from || next > to || rows.some(({ version }) => version < from || version >= next))
      throw invalidResponse(peer, 'payload page');
    const items = Array.from<PayloadItem>({ length: next - from });
    for (const row of rows) items[row.version - from] = row;
    return items;
  }

  return {
    head,
    entries: (from, to) => fetchEntries(peer, from, to, signal),
    consistency: (size) => fetchProof(peer, size, head.size, signal),
    headers: { items: headers },
    payloads: { items: payloads },
  };
}

async function fetchEntries(peer: Peer, from: number, to: number, signal: AbortSignal): Promise<Uint8Array> {
  const bytesMax = (to - from) * ENTRY_BYTES;
  const entries = await call(peer, PEER_API.entries, { from, to }, { bytesMax, signal });
  if (entries.length !== bytesMax) throw invalidResponse(peer, 'entry range');
  return entries;
}

async function fetchProof(
  peer: Peer,
  start: number,
  end: number,
  signal: AbortSignal,
): Promise<Uint8Array[]> {
  if (start === end) return [];
  return call(peer, PEER_API.proof, { start, end }, { signal });
}

function invalidResponse({ nodeId }: Peer, what: string): QedError {
  return new QedError('server-failed', `cannot catch up: ${nodeId} sent an invalid ${what}`);
}
