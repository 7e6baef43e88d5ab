// C2SP tlog-witness client: requests cosignatures before publication. A policy defines the
// witnesses, their URLs and the quorum. See docs/reference/spec.md, section 6, which names the
// revision of tlog-witness, and its "Cosignatures" and "Policies".
//
// Keys with the same URL belong to one witness, which is called once and responds for all of them.
//
// Each cosignature is verified against the witness's key and the checkpoint. Without a quorum
// nothing is published, unless fail-open is set. Requests have timeouts, bounded retries and
// backoff. Appends never wait for witnesses.
//
// A witness requires a consistency proof from the size that it last cosigned, which this client
// caches. If the cache is stale, the witness returns 409 with the size and the request is retried.
//
// A witness that has cosigned a larger tree (409) or an inconsistent one (422) indicates a rollback
// or fork. That response is not signed by the log, so it stops signing only if the remaining
// witnesses cannot form a quorum. A malicious witness thus gains nothing over not responding.
import { trimTrailingSlashes } from '../../../core/base/address.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { backoffMs, isTransientStatus } from '../../../core/base/retry.ts';
import { type IncrementalProof, type SignedSnapshot } from '../../../core/protocol/proofs/proof.ts';
import { formatCheckpoint } from '../../../core/crypto/checkpoint.ts';
import { SIGNATURE_BYTES } from '../../../core/crypto/ed25519.ts';
import { nativeVerify } from '../../../core/crypto/ed25519-node.ts';
import {
  decodeDecimal,
  decodeUtf8,
  encodeBase64,
  encodeHex,
  encodeUtf8,
} from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../core/crypto/hash.ts';
import {
  addSignatures,
  cosignatureBytes,
  formatSignature,
  parseSignatures,
} from '../../../core/crypto/note.ts';
import { coversLog, checkPolicy, quorumTime, type Policy } from '../../../core/crypto/policy.ts';
import { COSIGNER_KEY, formatVkey, idBytes, type Verifier } from '../../../core/crypto/vkey.ts';
import { SNAPSHOT_BYTES_MAX } from '../../gossip/snapshots.ts';
import { QedError, hasCode, usage } from '../../../core/base/errors.ts';
import { knownLines, withLines } from './cosigning.ts';
import { type CheckpointSource } from '../safety/fork-guard.ts';

/**
 * Sends a POST and returns the response, of limited size. Does not follow redirects.
 * Rejects on network errors.
 */
export type Post = (
  url: string,
  body: Uint8Array,
  signal: AbortSignal,
) => Promise<{ readonly status: number; readonly bytes: Uint8Array }>;

export interface WitnessConfig {
  readonly policy: Policy;
  /** True if snapshots are also published without a quorum. */
  readonly isOpen: boolean;
  /** The minimum interval between requests for cosignatures, and so between new publications. */
  readonly everyMs: number;
  readonly post: Post;
  /** The timeout of a request, and of the wait for a quorum. */
  readonly waitMs?: number | undefined;
}

export interface WitnessClientOptions extends WitnessConfig {
  readonly incremental: (start: number, end: number) => Promise<IncrementalProof>;
  readonly onResponse: (name: string, outcome: WitnessOutcome) => void;
  readonly onQuorum: (outcome: 'reached' | 'missed') => void;
  /** Called on a witness's first consecutive failure and on every rejection. */
  readonly onError: (name: string, error: QedError) => void;
  /**
   * Called when so many witnesses report a conflict that the rest cannot form a quorum. `seen` is
   * the larger size, or `other` for a different history.
   */
  readonly onConflict?: (seen: number | 'other', name: string) => Promise<void>;
  /** Monotonic time in milliseconds. */
  readonly now: () => number;
  /** Returns a random number from 0 to 1. */
  readonly jitter: () => number;
}

/** `silent`: no usable response. `refused`: a rejection or an invalid cosignature. */
export type WitnessOutcome = 'cosigned' | 'refused' | 'silent';

/** A signed checkpoint and its size. */
export interface SizedCheckpoint {
  readonly size: number;
  readonly checkpoint: string;
}

interface Witness {
  /** The name of the first key, for messages and metrics. */
  readonly name: string;
  readonly keys: readonly Verifier[];
  readonly url: string;
  /** The keys that did not cosign in the last successful response. */
  unused: readonly Verifier[];
  /** The size that it cosigned last, as far as is known. */
  size: number;
  isBusy: boolean;
  failures: number;
  notBefore: number;
}

const WAIT_MS = 5_000;
const BACKOFF = { initialMs: 1_000, maxMs: 60_000 };
/**
 * The number of attempts: one with the cached size, one with the returned size, and one in case
 * that changes.
 */
const TRIES = 3;
/**
 * Upper bound for a snapshot as JSON, without its checkpoint: the entry, and an audit path of 53
 * hashes.
 */
const SNAPSHOT_FIELDS_BYTES = 4_200;
/** Minimum number of nodes whose cosignatures must fit, so that a small cluster can grow. */
const NODES_RESERVED = 7;
const LONGEST_NODE_ID = 'n'.repeat(64);

/**
 * Throws if a policy can never be met, because it is about other logs or its witnesses have no
 * usable URL, or if gossip and stores could refuse a snapshot with all its cosignatures.
 */
export function checkWitnessPolicy(policy: Policy, log: Verifier, nodes: number): void {
  if (!coversLog(policy, log))
    throw usage(`--witness-policy: the policy does not list this log, ${formatVkey(log)}`);
  for (const { verifier, url } of policy.witnesses) {
    if (url === undefined || (URL.canParse(url) && /^https?:$/.test(new URL(url).protocol))) continue;
    throw usage(`--witness-policy: ${url} of ${verifier.name} is not an http URL`);
  }
  const bytes = largestSnapshotBytes(policy, log, Math.max(nodes, NODES_RESERVED));
  if (bytes > SNAPSHOT_BYTES_MAX)
    throw new QedError(
      'option-malformed',
      `--witness-policy: with all cosignatures, a snapshot could have ${bytes} bytes; the limit is ${SNAPSHOT_BYTES_MAX}`,
      { hint: 'List fewer witness keys with a URL. An ML-DSA-44 cosignature takes 3,300 bytes.' },
    );
}

/** Upper bound for a published snapshot that all nodes and witnesses have cosigned. */
export function largestSnapshotBytes(policy: Policy, log: Verifier, nodes: number): number {
  const lineOf = (name: string, bytes: number) =>
    formatSignature({ name, id: 0, signature: new Uint8Array(bytes) });
  const note = [
    formatCheckpoint({ origin: log.name, size: Number.MAX_SAFE_INTEGER, root: new Uint8Array(DIGEST_BYTES) }),
    '\n',
    lineOf(log.name, SIGNATURE_BYTES),
    lineOf(LONGEST_NODE_ID, cosignatureBytes({ type: COSIGNER_KEY })).repeat(nodes),
    ...witnessesOf(policy).flatMap(({ keys }) => keys.map((key) => lineOf(key.name, cosignatureBytes(key)))),
  ];
  return SNAPSHOT_FIELDS_BYTES + encodeUtf8(JSON.stringify(note.join(''))).length;
}

/** The witnesses to call: one for each URL of the policy. */
function witnessesOf(policy: Policy): readonly Witness[] {
  const keysByUrl = new Map<string, Verifier[]>();
  for (const { verifier, url } of policy.witnesses) {
    if (url === undefined) continue;
    const prefix = trimTrailingSlashes(url);
    keysByUrl.set(prefix, [...(keysByUrl.get(prefix) ?? []), verifier]);
  }
  const initial = { unused: [], size: 0, isBusy: false, failures: 0, notBefore: -Infinity };
  return [...keysByUrl].map(([url, keys]) => ({ name: keys[0]!.name, keys, url, ...initial }));
}

/** What a response to `add-checkpoint` says about the submitted checkpoint. */
export type WitnessReply =
  /** The body should have cosignatures, which are not verified yet. */
  | { readonly kind: 'cosigned' }
  /** The witness needs a consistency proof from `size` instead. */
  | { readonly kind: 'wrong-old-size'; readonly size: number }
  /** The witness has cosigned a larger tree, so the log lags or was rolled back. */
  | { readonly kind: 'ahead'; readonly size: number }
  /** The witness has cosigned a tree that the checkpoint does not extend. */
  | { readonly kind: 'other-history' }
  /** The response says nothing about the log's history. */
  | { readonly kind: 'error' };

/** Names the response to a request that went from `oldSize` to a checkpoint of `newSize`. */
export function classifyResponse(
  status: number,
  body: string,
  oldSize: number,
  newSize: number,
): WitnessReply {
  switch (status) {
    case 200:
      return { kind: 'cosigned' };
    // Conflict: the old size must be the size that the witness cosigned last, which is the body.
    case 409: {
      const size = decodeDecimal(body.replace(/\n$/, ''));
      if (size !== undefined && size !== oldSize)
        return { kind: size > newSize ? 'ahead' : 'wrong-old-size', size };
      // The body corrects nothing. Equal sizes need equal roots, so only the roots can conflict.
      return { kind: oldSize === newSize ? 'other-history' : 'error' };
    }
    // Unprocessable: the consistency proof does not lead from the witness's root to the new one.
    case 422:
      return { kind: 'other-history' };
    // The protocol also has 400 (invalid request), 403 (no trusted signature) and 404 (unknown
    // origin). Other statuses come from HTTP.
    default:
      return { kind: 'error' };
  }
}

export function createWitnessClient(options: WitnessClientOptions) {
  const { policy, now, waitMs = WAIT_MS } = options;
  const witnesses = witnessesOf(policy);

  /** States reported by witnesses that conflict with the local log. */
  const foreign = new Map<Witness, number | 'other'>();
  let dueAt = -Infinity;

  function allowsQuorumWithout(excluded: Pick<ReadonlySet<Verifier>, 'has'>): boolean {
    const others = policy.witnesses.filter((one) => !excluded.has(one.verifier));
    const { quorum } = policy;
    const remaining = others.map(({ verifier: { name, id } }) => ({ name, id, time: 0 }));
    return quorum.kind === 'none' || quorumTime(quorum, remaining) !== undefined;
  }

  async function recordConflict(witness: Witness, seen: number | 'other', size: number): Promise<void> {
    foreign.set(witness, seen);
    for (const [one, other] of foreign) if (other !== 'other' && other <= size) foreign.delete(one);
    // Honest witnesses are ahead of a lagging node too. Only the mildest report that is needed to
    // block the quorum counts, so that they do not confirm another witness's false one.
    const excluded = new Set<Verifier>();
    for (const [one, other] of [...foreign].toSorted(([, a], [, b]) => severityOf(b) - severityOf(a))) {
      for (const key of one.keys) excluded.add(key);
      if (allowsQuorumWithout(excluded)) continue;
      await options.onConflict?.(other, `the witness ${one.name}`).catch((error: unknown) => {
        // An unchecked report, for example without a leader, must not count as a response.
        foreign.delete(witness);
        throw error;
      });
      return;
    }
  }

  /** Reports a key once when its witness stops cosigning with it. The other keys still count. */
  function recordUnusedKeys(witness: Witness, lines: string): void {
    const signatures = parseSignatures(lines);
    const unused = witness.keys.filter(
      (key) => !signatures.some(({ name, id }) => name === key.name && id === key.id),
    );
    for (const { name, id } of unused.filter((key) => !witness.unused.includes(key))) {
      const message = `${witness.name} returned no valid cosignature by ${name}+${encodeHex(idBytes(id))}`;
      options.onError(witness.name, new QedError('signature-invalid', message));
    }
    witness.unused = unused;
  }

  async function submit(witness: Witness, submission: SizedCheckpoint): Promise<string> {
    const { checkpoint } = submission;
    const url = `${witness.url}/add-checkpoint`;
    // A startup query can overlap a publication, which changes the cached size.
    let oldSize = Math.min(witness.size, submission.size);
    for (let tries = 1; ; tries++) {
      const body = encodeUtf8(await formatRequest(oldSize, submission, options.incremental));
      const signal = AbortSignal.timeout(waitMs);
      const response = await options.post(url, body, signal);
      const text = decodeUtf8(response.bytes) ?? '';
      const reply = classifyResponse(response.status, text, oldSize, submission.size);
      switch (reply.kind) {
        case 'cosigned': {
          const lines = linesBy(witness, checkpoint, text);
          recordUnusedKeys(witness, lines);
          witness.size = submission.size;
          foreign.delete(witness);
          return lines;
        }
        case 'wrong-old-size':
          if (tries === TRIES) break;
          witness.size = reply.size;
          oldSize = reply.size;
          continue;
        case 'ahead':
          await recordConflict(witness, reply.size, submission.size);
          break;
        case 'other-history':
          await recordConflict(witness, 'other', submission.size);
          break;
        case 'error':
          break;
      }
      throw responseError(witness, response.status, text);
    }
  }

  async function requestCosignature(witness: Witness, signedSnapshot: SignedSnapshot): Promise<string> {
    const { name } = witness;
    witness.isBusy = true;
    try {
      const { snapshot, checkpoint } = signedSnapshot;
      const lines = await submit(witness, { size: snapshot.version + 1, checkpoint });
      witness.failures = 0;
      options.onResponse(name, 'cosigned');
      return lines;
    } catch (thrown) {
      const error =
        thrown instanceof QedError
          ? thrown
          : new QedError('unreachable', `cannot reach the witness ${name}: ${String(thrown)}`, {
              cause: thrown,
            });
      options.onResponse(name, error.code === 'unreachable' ? 'silent' : 'refused');
      if (witness.failures === 0 || error.code !== 'unreachable') options.onError(name, error);
      witness.notBefore = now() + backoffMs(witness.failures++, BACKOFF, options.jitter);
      return '';
    } finally {
      witness.isBusy = false;
    }
  }

  function hasQuorum(signedSnapshot: SignedSnapshot, lines: string): boolean {
    try {
      checkPolicy(withLines(signedSnapshot, lines).checkpoint, policy, nativeVerify);
      return true;
    } catch (error) {
      if (hasCode(error, 'cosignatures-missing')) return false;
      throw error;
    }
  }

  return {
    /**
     * Milliseconds until `cosign` should be called again. A missed quorum counts too, or the outage
     * of one witness would multiply the requests to the others.
     */
    untilDue: (): number => Math.max(0, dueAt - now()),
    /**
     * Returns `lines` plus the witnesses' cosignatures. Rejects with `cosignatures-missing` if a
     * required quorum is not reached.
     */
    cosign: async (signedSnapshot: SignedSnapshot, lines: string): Promise<string> => {
      let collected = lines;
      const stop = new AbortController();
      const ready = witnesses.filter(({ isBusy, notBefore }) => !isBusy && now() >= notBefore);
      if (ready.length > 0) dueAt = now() + options.everyMs;
      // A heartbeat already has a quorum, but its time advances only with new cosignatures.
      const unrenewed = new Set(witnesses.flatMap(({ keys }) => keys));
      const requests = ready.map(async (witness) => {
        const more = await requestCosignature(witness, signedSnapshot);
        collected += more;
        const renewed = more === '' ? [] : witness.keys.filter((key) => !witness.unused.includes(key));
        for (const key of renewed) unrenewed.delete(key);
        if (allowsQuorumWithout(unrenewed) && hasQuorum(signedSnapshot, collected)) stop.abort();
      });
      const timeout = sleep(waitMs, stop.signal);
      await Promise.race([Promise.all(requests), timeout]);
      stop.abort();
      const isReached = hasQuorum(signedSnapshot, collected);
      options.onQuorum(isReached ? 'reached' : 'missed');
      if (isReached || options.isOpen) return collected;
      throw new QedError(
        'cosignatures-missing',
        `cannot publish version ${signedSnapshot.snapshot.version}: witness quorum not reached`,
        { hint: 'Publication is retried. Use --witness-fail-open to publish without a quorum.' },
      );
    },
    /** Lets fork-guard.ts check whether any witness is ahead of this checkpoint. */
    sources: (submission: SizedCheckpoint): CheckpointSource[] =>
      witnesses.map((witness) => ({
        name: witness.name,
        async query() {
          await submit(witness, submission).catch((error: unknown) => {
            // An on-path attacker can forge a rejection, so only a cosignature or a conflict counts
            // as a response.
            if (!foreign.has(witness)) throw error;
          });
        },
      })),
  };
}

function severityOf(seen: number | 'other'): number {
  return seen === 'other' ? Number.MAX_VALUE : seen;
}

async function formatRequest(
  oldSize: number,
  { size, checkpoint }: SizedCheckpoint,
  incremental: WitnessClientOptions['incremental'],
): Promise<string> {
  const hashes = oldSize > 0 && oldSize < size ? (await incremental(oldSize - 1, size - 1)).hashes : [];
  return `old ${oldSize}\n${hashes.map((hash) => `${encodeBase64(hash)}\n`).join('')}\n${checkpoint}`;
}

/** Extracts the witness's own cosignatures from its response. Throws if there are none. */
function linesBy({ name, keys }: Witness, note: string, response: string): string {
  let lines = '';
  try {
    lines = knownLines(addSignatures(note, response), keys);
  } catch {
    // A malformed response is reported below.
  }
  if (lines !== '') return lines;
  throw new QedError('signature-invalid', `${name} returned an invalid cosignature`);
}

function responseError({ name }: Witness, status: number, text: string): QedError {
  const detail = text
    .slice(0, 200)
    .replace(/\p{Control}/gu, ' ')
    .trim();
  const message = `the witness ${name} returned ${status}: ${detail}`;
  return isTransientStatus(status)
    ? new QedError('unreachable', message)
    : new QedError('server-failed', message);
}
