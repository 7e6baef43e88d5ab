// Fetches and verifies the final state and the successor of a log.
import { isClosed } from '../protocol/system-events/closing.ts';
import { parseList } from '../protocol/proofs/list-proof.ts';
import {
  formatIncremental,
  parseIncremental,
  parseSignedSnapshot,
  type SignedSnapshot,
  type SignedSnapshotJson,
  type Snapshot,
} from '../protocol/proofs/proof.ts';
import { openRotations } from '../protocol/system-events/rotation.ts';
import { openEnd, type LogEnd } from '../protocol/proofs/succession.ts';
import { type Trust } from '../protocol/proofs/verify.ts';
import { openCheckpoint } from '../crypto/checkpoint.ts';
import { decodeJson, equalBytes } from '../crypto/encoding.ts';
import { isSameKey, keyAfter, type LoggedRotation } from '../crypto/log-key.ts';
import { checkCovers, checkPolicy } from '../crypto/policy.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { QedError } from '../base/errors.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { decodeEntry } from '../trees/history/entry.ts';
import { TILE_WIDTH } from '../trees/history/position.ts';
import { checkConsistency } from '../trees/history/verify.ts';
import { needsQuorum } from './checks.ts';
import { latest } from './proof-requests.ts';
import {
  checkNotRetired,
  createVerifiedHead,
  isSameState,
  type Prefix,
  type VerifiedHead,
} from './verified-head.ts';
import { fetchIncremental, deadline, linearizableSession, get, type Session } from './session.ts';

export interface EndOptions {
  /**
   * With a witness policy, also returns a successor note, which a log signs after it lost events.
   * Only the log key authenticates it, so any node could forge it. Default: false.
   */
  readonly acceptNote?: boolean | undefined;
}

/**
 * Works with nodes and archives. Returns undefined while the log is open. The final snapshot must
 * be consistent with the verified head and, with a policy, cosigned by the quorum. It then becomes
 * the head. A successor note has no snapshot, and changes neither the head nor the trusted key.
 */
export async function fetchLogEnd(
  session: Session,
  { acceptNote = false }: EndOptions = {},
): Promise<LogEnd | undefined> {
  const { trust, head, primitives, caller } = session;
  if (!trust || !head)
    throw new QedError('vkey-unknown', 'cannot verify the final state of a log without its key', {
      hint: 'Create the client with the vkey of the log as `trust`.',
    });
  const until = deadline(session);
  // Also loads the saved rotation chain, if any.
  const known = await head.signedSnapshot();
  let json = await fetchJson(session, '/successor', until);
  if (json === undefined) {
    if (await isOpen(session)) return undefined;
    // The log may have been closed in between, or the first node may lag.
    json = await fetchJson(linearizableSession(session), '/successor', until);
    if (json === undefined) throw successorMissing(trust.log.name);
  }
  const listed = await fetchJson(session, '/rotations', until);
  const rotations = listed === undefined ? [] : openRotations(listed, primitives.verify);
  // A copy, because the trusted key changes when a concurrent call follows a rotation.
  const log = { ...keyAfter(trust.log, rotations) };
  checkCovers(trust.policy, log);
  const end = openEnd(json, log, primitives);
  const last = end.closedAt === null ? undefined : parseList(json).signedSnapshot;
  if (known && last) await checkExtendsHead(session, log, known, last, until);
  else if (known) await checkNote(session, parseSignedSnapshot(known).snapshot, end, until);
  if (!last && needsQuorum(trust.policy) && !acceptNote)
    throw new QedError('cosignatures-missing', `the successor note of ${log.name} has no cosignatures`, {
      hint: 'Confirm with the log operator that it has lost events, then set acceptNote.',
    });
  if (trust.policy) {
    // The last published checkpoint, with all cosignatures collected so far.
    const { bytes } = await caller.call(get('/checkpoint'), until);
    checkCosigned(bytes, { ...trust, log }, end, primitives.verify);
  }
  if (last) {
    // Otherwise a holder of the key could serve later queries from a fork.
    const proofOf = (start: number, to: number) => fetchProof(session, start, to, last.snapshot, until);
    if (!isSameKey(log, trust.log)) await followRotations(session);
    checkNotRetired(log, trust.log);
    if (isSameKey(log, trust.log))
      await head.accept(last, -1, proofOf, known && parseSignedSnapshot(known).snapshot);
    else {
      await checkLogged(session, rotations, last.snapshot, until);
      await head.follow(log, rotations, last, proofOf);
    }
  } else await recheckNote(session, head, log, known, end);
  checkNotRetired(log, trust.log);
  return end;
}

/** A note is not stored, so it must be compared with the heads that others verified meanwhile. */
async function recheckNote(
  session: Session,
  head: VerifiedHead,
  signer: Verifier,
  known: SignedSnapshotJson | undefined,
  end: LogEnd,
): Promise<void> {
  const [own, shared] = [await head.signedSnapshot(), await head.reread()];
  checkNotRetired(signer, keyAfter(session.trust!.log, shared?.followed ?? []));
  const checked = known && parseSignedSnapshot(known).snapshot;
  for (const signed of [own && parseSignedSnapshot(own), shared?.signed])
    if (signed && !(checked && isSameState(signed.snapshot, checked)))
      await checkNote(session, signed.snapshot, end, deadline(session));
}

/** Proves the rotations with a query, if the source is a node. */
async function followRotations(session: Session): Promise<void> {
  try {
    await latest(session);
  } catch (error) {
    if (!(error instanceof QedError) || error.kind === 'verification') throw error;
  }
}

/** A 404 response is unsigned. Only a signed snapshot shows that a log is not closed. */
async function isOpen(session: Session): Promise<boolean> {
  return !isClosed((await latest(session)).signedSnapshot.snapshot);
}

export function successorMissing(origin: string): QedError {
  return new QedError('busy', `cannot follow ${origin}: it is closed, but did not return its successor`, {
    hint: 'Retry, or use another endpoint of this log.',
  });
}

/** Archives serve no queries, so the rotations are compared with the entries. */
async function checkLogged(
  session: Session,
  rotations: readonly LoggedRotation[],
  last: Prefix,
  until: number,
): Promise<void> {
  const tree = await openTiles(session, last, until);
  for (const { version, event } of rotations) {
    const bundle = version < tree.size ? await tree.bundle(Math.floor(version / TILE_WIDTH)) : undefined;
    const entry = bundle && decodeEntry(bundle.entries[version % TILE_WIDTH]!);
    if (
      entry?.kind !== KIND.rotation ||
      !equalBytes(entry.eventDigest, session.primitives.hash.digest(event))
    )
      throw new QedError('query-mismatch', `the log has no such key rotation at version ${version}`);
  }
}

/** Undefined if there is no such file. */
async function fetchFile({ caller }: Session, path: string, until: number): Promise<Uint8Array | undefined> {
  try {
    return (await caller.call(get(path), until)).bytes;
  } catch (error) {
    if (error instanceof QedError && error.code === 'not-found') return undefined;
    throw error;
  }
}

/** Ignores the content type, which a static web server may not set. */
async function fetchJson(session: Session, path: string, until: number): Promise<unknown> {
  const bytes = await fetchFile(session, path, until);
  if (bytes === undefined) return undefined;
  const json = decodeJson(bytes);
  if (json === undefined) throw new QedError('proof-malformed', `the response to ${path} is not JSON`);
  return json;
}

/** Throws unless the final snapshot extends the verified head. */
async function checkExtendsHead(
  session: Session,
  log: Verifier,
  known: SignedSnapshotJson,
  last: SignedSnapshot,
  until: number,
): Promise<void> {
  const { primitives, onEvidence } = session;
  const head = createVerifiedHead({
    key: { verifier: log, update: () => undefined },
    primitives,
    store: { load: () => Promise.resolve(known), save: () => Promise.resolve() },
    onEvidence,
  });
  await head.accept(last, -1, (start, end) => fetchProof(session, start, end, last.snapshot, until));
}

/** A note that ends before an open head declares a loss, which only the caller can accept. */
async function checkNote(session: Session, known: Snapshot, { size, root }: LogEnd, until: number) {
  const last = { version: size - 1, historyDigest: root };
  if (!isClosed(known) && isSameState(known, last)) return;
  if (!isClosed(known) && last.version < known.version) return;
  if (!isClosed(known) && last.version > known.version) {
    const { hashes } = parseIncremental(await fetchProof(session, known.version, last.version, last, until));
    const { hash } = session.primitives;
    if (checkConsistency(hash, known.version + 1, known.historyDigest, size, root, hashes)) return;
  }
  throw new QedError('consistency-mismatch', `the successor note contradicts version ${known.version}`);
}

/** Archives serve no proofs, so the client computes this one from tiles. */
async function fetchProof(session: Session, start: number, end: number, last: Prefix, until: number) {
  try {
    return await fetchIncremental(session, start, end, until);
  } catch (error) {
    if (!(error instanceof QedError) || error.code !== 'not-found' || end !== last.version) throw error;
    const hashes = await (await openTiles(session, last, until)).consistency(start + 1);
    return formatIncremental({ start, end, hashes });
  }
}

async function openTiles(session: Session, last: Prefix, until: number) {
  const { openTree } = await import('../replay/tile-reader.ts');
  return openTree({
    files: {
      name: 'the archive',
      async get(path) {
        const bytes = await fetchFile(session, `/${path}`, until);
        return bytes && { bytes, tag: '' };
      },
      close: () => Promise.resolve(),
    },
    hash: session.primitives.hash,
    checkpoint: { size: last.version + 1, root: last.historyDigest },
  });
}

function checkCosigned(
  note: Uint8Array,
  { log, policy }: Trust,
  { size, root }: LogEnd,
  verify: Session['primitives']['verify'],
): void {
  const published = openCheckpoint(note, log, verify);
  if (published.size !== size || !equalBytes(published.root, root))
    throw new QedError('busy', `${log.name} has not published its final checkpoint yet`, {
      hint: 'Retry later.',
    });
  if (policy) checkPolicy(note, policy, verify);
}
