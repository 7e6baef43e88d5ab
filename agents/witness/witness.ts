// A witness (C2SP tlog-witness) for one log. It cosigns only checkpoints consistent with the last
// one it cosigned. docs/reference/spec.md names the revision of the protocol.
//
// It must never cosign conflicting checkpoints, or a smaller one after a larger one, even across a
// crash. Requests are therefore serialised, and the checkpoint is persisted before responding. A
// crash in between loses only the response, and the log retries with the stored size.
//
// Anyone can submit an old checkpoint, and clients take the time of a cosignature as its age. The
// time is therefore the last at which the agent knew no larger tree.
import { Mutex } from '../../src/base/mutex.ts';
import { inconsistent, splitView, type Evidence } from '../../src/verify/evidence/evidence.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { type Primitives } from '../../src/protocol/proofs/verify.ts';
import { openCheckpoint, type Checkpoint } from '../../src/crypto/checkpoint.ts';
import {
  concat,
  decodeBase64,
  decodeDecimal,
  decodeUtf8,
  encodeHex,
  encodeUtf8,
  equalBytes,
} from '../../src/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../src/crypto/hash.ts';
import { parseNote, formatNote } from '../../src/crypto/note.ts';
import { type Cosigner } from '../../src/crypto/signer.ts';
import { type Verifier } from '../../src/crypto/vkey.ts';
import { QedError } from '../../src/base/errors.ts';
import { checkConsistency, startRootOf } from '../../src/trees/history/verify.ts';
import { put, type Store } from '../../src/storage/store.ts';

/** A checkpoint that the log has signed, with its note. Other signatures are removed. */
export interface SignedCheckpoint extends Checkpoint {
  readonly note: string;
}

export interface WitnessOptions {
  /** Returns undefined while the log is not known. The witness then rejects all checkpoints. */
  readonly log: () => Verifier | undefined;
  readonly cosigner: Cosigner;
  /** Must be durable. Its keys begin with w. */
  readonly store: Store;
  readonly primitives: Primitives;
  /** Unix time in milliseconds. */
  readonly now: () => number;
  /** Final approval before cosigning, called after the consistency check. */
  readonly approve?: Approve | undefined;
  /**
   * Called for every validly signed checkpoint before further checks. The sender is
   * unauthenticated.
   */
  readonly onSigned?: ((checkpoint: SignedCheckpoint) => void) | undefined;
  /** The agent's latest verified snapshot. */
  readonly head: () => SignedSnapshot | undefined;
  /** The largest signed size that the agent knows, if `head` can be behind it. 0 if none. */
  readonly knownSize?: (() => number) | undefined;
  /** Called with conclusive evidence against the checkpoint that ends at `version`. */
  readonly onConflict: (evidence: Evidence, version: number) => void;
}

/** `later`: not verified yet. `never`: failed verification. */
export type Approve = (checkpoint: SignedCheckpoint) => Promise<'yes' | 'later' | 'never'>;

export type WitnessResponse =
  | { readonly status: 200; readonly lines: string }
  /** The last cosigned size, which the request's old size must match. */
  | { readonly status: 409; readonly size: number }
  | { readonly status: 400 | 403 | 404 | 422 | 503; readonly why: string };

export interface Witness {
  /** Responds with a cosignature only after the checkpoint is persisted. */
  readonly addCheckpoint: (body: Uint8Array) => Promise<WitnessResponse>;
  /** The last cosigned size, persisted across restarts. 0 if there is none. */
  readonly size: () => number;
  /** The last cosigned checkpoint. */
  readonly latest: () => SignedCheckpoint | undefined;
  /**
   * The last cosigned checkpoint with the cosignature that was returned for it. Undefined unless
   * `originHash` is the SHA-256 of its origin, in hex.
   */
  readonly cosignedNote: (originHash: string) => string | undefined;
  readonly recordHead: () => void;
}

interface AddCheckpoint {
  readonly oldSize: number;
  readonly proof: readonly Uint8Array[];
  readonly note: string;
}

const PREFIX = 0x77; // w
const PROOF_LINES_MAX = 63;
const HEADS_MAX = 4096;
/** For a checkpoint behind all recorded heads. The protocol does not allow a time of 0. */
const UNDATED_SECONDS = 1;

export function openWitness(options: WitnessOptions): Witness {
  const { store, primitives, approve = () => Promise.resolve('yes' as const) } = options;
  /** Serialises requests so that each sees the previous write. */
  const mutex = new Mutex();

  /** The agent's recent heads, each with the last time in seconds at which it was current. */
  const heads: { readonly size: number; readonly time: number }[] = [];

  /** Must be called regularly: a checkpoint behind the head is dated by these calls. */
  function recordHead(): void {
    const size = options.knownSize?.() ?? (options.head()?.snapshot.version ?? -1) + 1;
    if (size === 0) return;
    if (heads.at(-1)?.size === size) heads.pop();
    heads.push({ size, time: Math.floor(options.now() / 1000) });
    if (heads.length > HEADS_MAX) heads.shift();
  }

  function timeOf({ size }: SignedCheckpoint): number {
    recordHead();
    if (heads.length === 0) return Math.floor(options.now() / 1000);
    return heads.findLast((head) => head.size <= size)?.time ?? UNDATED_SECONDS;
  }

  function latestOf(log: Verifier): SignedCheckpoint | undefined {
    const value = store.get(keyOf(log));
    try {
      return value && openSigned(value, log, primitives);
    } catch (cause) {
      throw new QedError('store-corrupt', 'the last cosigned checkpoint is corrupt or was modified', {
        cause,
      });
    }
  }

  async function verifyAndCosign(log: Verifier, request: AddCheckpoint, signed: SignedCheckpoint) {
    const latest = latestOf(log);
    const head = options.head();
    const forkFrom = (known: SignedCheckpoint) => forkOf(log, known, signed, request.proof, primitives);
    const fork = (latest && forkFrom(latest)) ?? (head && forkFrom(checkpointOf(log, head)));
    if (fork) options.onConflict(fork, signed.size - 1);
    const rejection = rejectionOf(request, signed, latest, primitives);
    if (rejection) return rejection;
    const verdict = fork ? 'never' : await approve(signed);
    if (verdict === 'later') return rejected(503, 'checkpoint not verified yet');
    if (verdict === 'never') return rejected(422, 'checkpoint failed verification');
    const lines = options.cosigner.cosign(signed, timeOf(signed));
    await store.write([put(keyOf(log), encodeUtf8(signed.note + lines))]);
    return { status: 200, lines } as const;
  }

  function lastCosigned(): SignedCheckpoint | undefined {
    const log = options.log();
    return log && latestOf(log);
  }

  function cosignedNote(originHash: string): string | undefined {
    const log = options.log();
    if (!log || originHash !== encodeHex(primitives.hash.digest(encodeUtf8(log.name)))) return undefined;
    const latest = latestOf(log);
    const stored = latest && decodeUtf8(store.get(keyOf(log))!);
    // Earlier releases stored no cosignature. The next request of the log adds it.
    return stored === latest?.note ? undefined : stored;
  }

  return {
    addCheckpoint: async (body: Uint8Array) => {
      let request: AddCheckpoint;
      let signed: SignedCheckpoint;
      const log = options.log();
      try {
        request = parseAddCheckpoint(body);
        const [origin] = parseNote(request.note).text.split('\n', 1);
        if (log === undefined || origin !== log.name) return rejected(404, 'unknown log');
        signed = openSigned(request.note, log, primitives);
      } catch (error) {
        return parseRejection(error);
      }
      options.onSigned?.(signed);
      return mutex.run(() => verifyAndCosign(log, request, signed));
    },
    size: () => lastCosigned()?.size ?? 0,
    latest: lastCosigned,
    cosignedNote,
    recordHead,
  };
}

/** Splits a request into its parts, without looking at the note. */
function parseAddCheckpoint(body: Uint8Array): AddCheckpoint {
  const text = decodeUtf8(body);
  const end = text?.indexOf('\n\n') ?? -1;
  if (text === undefined || end < 0) throw malformed('it has no empty line before the checkpoint');
  const [old = '', ...lines] = text.slice(0, end).split('\n');
  const oldSize = old.startsWith('old ') ? decodeDecimal(old.slice(4)) : undefined;
  if (oldSize === undefined) throw malformed('its first line is not "old" and a decimal size');
  if (lines.length > PROOF_LINES_MAX) throw malformed(`its proof has more than ${PROOF_LINES_MAX} lines`);
  const proof = lines.map((line) => {
    const hash = decodeBase64(line);
    if (hash?.length !== DIGEST_BYTES)
      throw malformed('a line of its proof is not the base64 of a hash of 32 bytes');
    return hash;
  });
  return { oldSize, proof, note: text.slice(end + 2) };
}

/** Verifies the log's signature on a note, and removes all others. */
function openSigned(note: string | Uint8Array, log: Verifier, { verify }: Primitives): SignedCheckpoint {
  const checkpoint = openCheckpoint(note, log, verify);
  const { text, signatures } = parseNote(note);
  const own = signatures.filter(({ name, id }) => name === log.name && id === log.id);
  return { ...checkpoint, note: formatNote(text, own) };
}

export function checkpointOf(log: Verifier, { snapshot, checkpoint }: SignedSnapshot): SignedCheckpoint {
  return { origin: log.name, size: snapshot.version + 1, root: snapshot.historyDigest, note: checkpoint };
}

/** Evidence that both checkpoints cannot be true. An invalid proof is none: anyone can send one. */
export function forkOf(
  log: Verifier,
  latest: SignedCheckpoint,
  signed: SignedCheckpoint,
  hashes: readonly Uint8Array[],
  { hash }: Primitives,
): Evidence | undefined {
  if (latest.size === signed.size)
    return equalBytes(latest.root, signed.root) ? undefined : splitView(log, latest.note, signed.note);
  if (latest.size === 0 || latest.size > signed.size) return undefined;
  const startRoot = startRootOf(hash, latest.size, signed.size, signed.root, hashes);
  if (startRoot === undefined || equalBytes(startRoot, latest.root)) return undefined;
  return inconsistent(log, latest.note, signed.note, { startRoot, hashes });
}

/** The protocol's error response, if the request must not be cosigned. */
function rejectionOf(
  { oldSize, proof }: AddCheckpoint,
  { size, root }: SignedCheckpoint,
  latest: SignedCheckpoint | undefined,
  { hash }: Primitives,
): WitnessResponse | undefined {
  if (oldSize > size) return rejected(400, 'the old size is larger than the checkpoint');
  const known = latest?.size ?? 0;
  if (oldSize !== known) return { status: 409, size: known };
  if (latest && size === known && !equalBytes(latest.root, root))
    return rejected(422, 'another tree of that size was cosigned');
  const follows = latest && known > 0 && size >= known;
  const holds = follows ? checkConsistency(hash, known, latest.root, size, root, proof) : proof.length === 0;
  return holds ? undefined : rejected(422, 'invalid consistency proof');
}

/** The response to a malformed request or an unsigned checkpoint. */
function parseRejection(error: unknown): WitnessResponse {
  if (!(error instanceof QedError)) throw error;
  const isUnsigned = error.code === 'note-unsigned' || error.code === 'signature-invalid';
  if (isUnsigned) return rejected(403, 'the checkpoint is not signed by the log');
  if (error.code === 'consistency-mismatch') return rejected(422, error.message);
  if (error.kind === 'bug') throw error;
  return rejected(400, error.message);
}

function rejected(status: 400 | 403 | 404 | 422 | 503, reason: string): WitnessResponse {
  return { status, why: reason };
}

function malformed(reason: string): QedError {
  return new QedError('bad-request', `the request is malformed: ${reason}`);
}

function keyOf({ name }: Verifier): Uint8Array {
  return concat(Uint8Array.of(PREFIX), encodeUtf8(name));
}
