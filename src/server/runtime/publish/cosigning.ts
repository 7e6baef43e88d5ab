// Cosigning: the nodes of a cluster confirm what it publishes. Each node computes the checkpoint
// from its own data and signs it with its own key. So a quorum of cosignatures shows that several
// machines have arrived at the same log, not just that they have copied one message.
//
// A node never cosigns two roots for one size, because it only cosigns the ends of applied batches.
// Each response is verified against the peer's key and the checkpoint. Appends wait for none of
// this; collector.ts decides how long a publication does.
//
// Followers fetch publications from the leader over the peer connection, because third parties can
// relay unpublished snapshots over gossip.
import { openCosignatures, parseCheckpoint, type Checkpoint } from '../../../core/crypto/checkpoint.ts';
import { nativeVerify } from '../../../core/crypto/ed25519-node.ts';
import { equalBytes } from '../../../core/crypto/encoding.ts';
import { addSignatures, formatSignature, parseNote } from '../../../core/crypto/note.ts';
import { type Cosigner } from '../../../core/crypto/signer.ts';
import { COSIGNER_KEY, createVerifier, type Verifier } from '../../../core/crypto/vkey.ts';
import { timeoutSignal } from '../../../core/base/clock.ts';
import { QedError, hasCode } from '../../../core/base/errors.ts';
import { type SignedSnapshot } from '../../../core/protocol/proofs/proof.ts';
import { type MemberRecord } from '../../consensus/peers/members.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { type Notifier } from '../../../core/base/notifier.ts';
import { COSIGN_TIMEOUT_MS, PEER_API } from '../peer-api.ts';
import { call, route, type PeerRoute } from '../../consensus/peers/peer-call.ts';

export interface CosigningOptions {
  readonly origin: string;
  readonly cosigner: Cosigner;
  /**
   * The history digest of this node at the size. Undefined if no batch ends there, or none has yet.
   */
  readonly rootAt: (size: number) => Promise<Uint8Array | undefined>;
  readonly peers: () => readonly Peer[];
  readonly members: () => readonly Pick<MemberRecord, 'nodeId' | 'nodeKey'>[];
  /**
   * Called on a root mismatch with a peer. `nodeId` is undefined for an inbound request. Reported
   * once until the roots match again.
   */
  readonly onDisagreement: (nodeId: string | undefined, size: number) => void;
  /** The checkpoints that this node published last, from this version on, oldest first. */
  readonly published: (from: number) => Promise<readonly string[]>;
  /** Milliseconds since 1970. */
  readonly now: () => number;
  /** Resolves when the log grows or the signal is aborted. */
  readonly grown: Notifier['next'];
  /** How long this node may take to reach the size that a peer asks it to cosign. */
  readonly waitMs?: number | undefined;
}

export interface Cosigning {
  readonly peerIds: () => readonly string[];
  /** This node's cosignature line for a checkpoint that it has computed itself. */
  readonly sign: (checkpoint: string) => string;
  /** A peer's verified cosignature line, or undefined if it gave none. Never rejects. */
  readonly request: (nodeId: string, checkpoint: string, signal?: AbortSignal) => Promise<string | undefined>;
  /** Fetches the leader's recent checkpoints from this version on, without verifying them. */
  readonly fetchPublished: (
    leaderId: string,
    from: number,
    signal?: AbortSignal,
  ) => Promise<readonly string[]>;
  readonly routes: readonly PeerRoute[];
  /** Extracts a note's valid cosignatures by cluster members and `others`. */
  readonly verifiedLines: (note: string, others?: readonly Verifier[]) => string;
}

export function createCosigning(options: CosigningOptions): Cosigning {
  const { origin, cosigner, rootAt, now, waitMs = COSIGN_TIMEOUT_MS } = options;
  const disagreeing = new Set<string | undefined>();
  /** A follower of an idle log fetches the same note repeatedly. */
  let verified = { input: '', lines: '' };

  const cosign = (checkpoint: Checkpoint): string => cosigner.cosign(checkpoint, Math.floor(now() / 1000));

  function noteDisagreement(nodeId: string | undefined, size: number): void {
    if (disagreeing.has(nodeId)) return;
    disagreeing.add(nodeId);
    options.onDisagreement(nodeId, size);
  }

  /** Waits for the log to reach a size, because followers commit slightly after the leader. */
  async function reached(size: number): Promise<Uint8Array | undefined> {
    const over = timeoutSignal(waitMs);
    for (;;) {
      // Listens before calling `rootAt`, so that nothing applied during that call is missed.
      const grown = options.grown(over);
      const root = await rootAt(size);
      if (root !== undefined || over.aborted) return root;
      await grown;
    }
  }

  async function handleCosign(size: number, requestedRoot: Uint8Array): Promise<string> {
    const root = await reached(size);
    if (root === undefined)
      throw new QedError('busy', `cannot cosign: no applied batch ends at size ${size}`);
    if (equalBytes(root, requestedRoot)) {
      disagreeing.delete(undefined);
      return cosign({ origin, size, root });
    }
    noteDisagreement(undefined, size);
    throw new QedError('diverged', `this node has a different history digest at size ${size}`);
  }

  async function request(nodeId: string, checkpoint: string, signal?: AbortSignal) {
    const { size, root } = headOf(checkpoint);
    const peer = options.peers().find((one) => one.nodeId === nodeId);
    const member = options.members().find((one) => one.nodeId === nodeId);
    if (!peer || !member) return undefined;
    try {
      const response = await call(peer, PEER_API.cosign, { size, root }, { signal });
      const line = checkedLine(response ?? '', checkpoint, verifierOf(member));
      disagreeing.delete(nodeId);
      return line;
    } catch (error) {
      if (hasCode(error, 'diverged', 'signature-invalid')) noteDisagreement(nodeId, size);
      return undefined;
    }
  }

  return {
    peerIds: () => options.peers().map(({ nodeId }) => nodeId),
    sign: (checkpoint) => cosign(headOf(checkpoint)),
    request,
    async fetchPublished(leaderId, from, signal) {
      const leader = options.peers().find(({ nodeId }) => nodeId === leaderId);
      if (!leader) return [];
      return parseNotes(await call(leader, PEER_API.published, { from }, { signal }));
    },
    routes: [
      route(PEER_API.cosign, ({ size, root }) => (size > 0 ? handleCosign(size, root) : undefined)),
      route(PEER_API.published, ({ from }) => options.published(from)),
    ],
    verifiedLines(note, others = []) {
      const members = options.members();
      const input = JSON.stringify([note, members.map(({ nodeId, nodeKey }) => [nodeId, nodeKey]), others]);
      if (input !== verified.input)
        verified = { input, lines: knownLines(note, [...members.map(verifierOf), ...others]) };
      return verified.lines;
    },
  };
}

const headOf = (note: string): Checkpoint => parseCheckpoint(parseNote(note).text);

/** Adds signature lines to the checkpoint of a signed snapshot. */
export function withLines(signedSnapshot: SignedSnapshot, lines: string): SignedSnapshot {
  if (lines === '') return signedSnapshot;
  return { ...signedSnapshot, checkpoint: addSignatures(signedSnapshot.checkpoint, lines) };
}

/** Returns the valid cosignatures by these keys on a note, and leaves out all other lines. */
export function knownLines(note: string, verifiers: readonly Verifier[]): string {
  const { text, signatures } = parseNote(note);
  const lines = signatures.map((signature) => {
    const verifier = verifiers.find(({ name, id }) => name === signature.name && id === signature.id);
    const line = formatSignature(signature);
    return verifier && isBy(verifier, text, line) ? line : '';
  });
  return lines.join('');
}

function parseNotes(notes: unknown): readonly string[] {
  if (Array.isArray(notes) && notes.every((note) => typeof note === 'string')) return notes;
  throw new QedError('server-failed', 'invalid response from the leader: expected a list of notes');
}

/** Verifies that a response is exactly the peer's cosignature. */
function checkedLine(line: string, checkpoint: string, verifier: Verifier): string {
  const { text } = parseNote(checkpoint);
  if (line.indexOf('\n') === line.length - 1 && isBy(verifier, text, line)) return line;
  throw new QedError('signature-invalid', `${verifier.name} returned an invalid cosignature`);
}

function isBy(verifier: Verifier, text: string, line: string): boolean {
  try {
    return openCosignatures(`${text}\n${line}`, [verifier], nativeVerify).length === 1;
  } catch {
    return false;
  }
}

/** The key with which a member cosigns: named without the origin, to survive a recovery. */
export function verifierOf(member: Pick<MemberRecord, 'nodeId' | 'nodeKey'>): Verifier {
  return createVerifier(member.nodeId, COSIGNER_KEY, member.nodeKey);
}
