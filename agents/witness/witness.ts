// A witness (C2SP tlog-witness) for one log. It cosigns only checkpoints consistent with the last
// one it cosigned. docs/reference/spec.md names the revision of the protocol.
//
// It must never cosign conflicting checkpoints, or a smaller one after a larger one, even across a
// crash. Requests are therefore serialised, and the checkpoint is persisted before responding. A
// crash in between loses only the response, and the log retries with the stored size.
//
// Anyone can submit an old checkpoint, and clients take the time of a cosignature as its age. The
// time is therefore the last at which the agent knew no larger tree.
import { Mutex } from '../../src/core/base/mutex.ts';
import { type Evidence } from '../../src/core/verify/evidence/evidence.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { type Primitives } from '../../src/core/protocol/proofs/verify.ts';
import { openCheckpoint, type Checkpoint } from '../../src/core/crypto/checkpoint.ts';
import {
  concat,
  decodeBase64,
  decodeDecimal,
  decodeUtf8,
  encodeHex,
  encodeUtf8,
} from '../../src/core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../src/core/crypto/hash.ts';
import { parseNote, formatNote } from '../../src/core/crypto/note.ts';
import { type Cosigner } from '../../src/core/crypto/signer.ts';
import { type Verifier } from '../../src/core/crypto/vkey.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { put, type Store } from '../../src/server/storage/store.ts';
import { provePrefix } from '../../src/core/verify/prefix-proof.ts';
import { ONE_KEY, relate, type Relation } from '../../src/core/verify/relate.ts';
import { headOf } from '../../src/core/verify/snapshot-head.ts';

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
    const relationTo = (known: SignedCheckpoint) =>
      relate(
        ONE_KEY,
        known,
        { ...signed, key: log },
        provePrefix(primitives.hash, known, signed, request.proof),
      );
    const toLatest = latest && relationTo(latest);
    const toHead = head && relationTo(headOf(log, head));
    const fork = [toLatest, toHead].find((relation) => relation?.kind === 'forked');
    if (fork?.evidence) options.onConflict(fork.evidence, signed.size - 1);
    const rejection = rejectionOf(request, signed.size, latest?.size ?? 0, toLatest);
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
    // `latestOf` throws if the stored note is corrupt.
    return latestOf(log) && decodeUtf8(store.get(keyOf(log))!);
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

/**
 * The protocol's error response, if the request must not be cosigned. `known` is the last cosigned
 * size, and `relation` is undefined before the first cosignature.
 */
function rejectionOf(
  { oldSize, proof }: AddCheckpoint,
  size: number,
  known: number,
  relation: Relation | undefined,
): WitnessResponse | undefined {
  if (oldSize > size) return rejected(400, 'the old size is larger than the checkpoint');
  if (oldSize !== known) return { status: 409, size: known };
  if (relation && relation.kind !== 'extends')
    return rejected(
      422,
      size === known ? 'another tree of that size was cosigned' : 'invalid consistency proof',
    );
  const needsProof = known > 0 && known < size;
  return needsProof || proof.length === 0 ? undefined : rejected(422, 'invalid consistency proof');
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
