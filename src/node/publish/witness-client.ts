// C2SP tlog-witness client: requests cosignatures before publication. A policy defines the
// witnesses, their URLs and the quorum.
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
import { trimTrailingSlashes } from '../../base/address.ts';
import { sleep } from '../../base/sleep.ts';
import { backoffMs, isTransientStatus } from '../../base/retry.ts';
import { type IncrementalProof, type SignedSnapshot } from '../../protocol/proofs/proof.ts';
import { nativeVerify } from '../../crypto/ed25519-node.ts';
import { decodeDecimal, decodeUtf8, encodeBase64, encodeUtf8 } from '../../crypto/encoding.ts';
import { addSignatures } from '../../crypto/note.ts';
import { coversLog, checkPolicy, quorumTime, type Policy } from '../../crypto/policy.ts';
import { formatVkey, type Verifier } from '../../crypto/vkey.ts';
import { QedError, hasCode, usage } from '../../base/errors.ts';
import { knownLines, withLines } from './cosigning.ts';
import { type CheckpointSource } from '../safety/fork-guard.ts';

/**
 * Sends a POST and returns the response, limited to a few kilobytes. Does not follow redirects.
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
  readonly verifier: Verifier;
  readonly url: string;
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
 * Throws if a policy can never be met, because it is about other logs or its witnesses have no
 * usable URL.
 */
export function checkWitnessPolicy(policy: Policy, log: Verifier): void {
  if (!coversLog(policy, log))
    throw usage(`--witness-policy: the policy does not list this log, ${formatVkey(log)}`);
  for (const { verifier, url } of policy.witnesses) {
    if (url === undefined || (URL.canParse(url) && /^https?:$/.test(new URL(url).protocol))) continue;
    throw usage(`--witness-policy: ${url} of ${verifier.name} is not an http URL`);
  }
}

export function createWitnessClient(options: WitnessClientOptions) {
  const { policy, now, waitMs = WAIT_MS } = options;
  const witnesses = policy.witnesses.flatMap(({ verifier, url }): Witness[] =>
    url === undefined ? [] : [{ verifier, url, size: 0, isBusy: false, failures: 0, notBefore: -Infinity }],
  );

  /** States reported by witnesses that conflict with the local log. */
  const foreign = new Map<Verifier, number | 'other'>();
  let dueAt = -Infinity;

  function allowsQuorumWithout(excluded: Pick<ReadonlySet<Verifier>, 'has'>): boolean {
    const others = policy.witnesses.filter((one) => !excluded.has(one.verifier));
    const { quorum } = policy;
    const remaining = others.map(({ verifier: { name, id } }) => ({ name, id, time: 0 }));
    return quorum.kind === 'none' || quorumTime(quorum, remaining) !== undefined;
  }

  async function recordConflict({ verifier }: Witness, seen: number | 'other', size: number): Promise<void> {
    foreign.set(verifier, seen);
    for (const [one, other] of foreign) if (other !== 'other' && other <= size) foreign.delete(one);
    // Honest witnesses are ahead of a lagging node too. Only the mildest report that is needed to
    // block the quorum counts, so that they do not confirm another witness's false one.
    const excluded = new Set<Verifier>();
    for (const [one, other] of [...foreign].toSorted(([, a], [, b]) => severityOf(b) - severityOf(a))) {
      excluded.add(one);
      if (allowsQuorumWithout(excluded)) continue;
      await options.onConflict?.(other, `the witness ${one.name}`).catch((error: unknown) => {
        // An unchecked report, for example without a leader, must not count as a response.
        foreign.delete(verifier);
        throw error;
      });
      return;
    }
  }

  async function submit(witness: Witness, submission: SizedCheckpoint): Promise<string> {
    const { checkpoint } = submission;
    const { verifier } = witness;
    const url = `${trimTrailingSlashes(witness.url)}/add-checkpoint`;
    // A startup query can overlap a publication, which changes the cached size.
    let oldSize = Math.min(witness.size, submission.size);
    for (let tries = 1; ; tries++) {
      const body = encodeUtf8(await formatRequest(oldSize, submission, options.incremental));
      const signal = AbortSignal.timeout(waitMs);
      const response = await options.post(url, body, signal);
      const text = decodeUtf8(response.bytes) ?? '';
      if (response.status === 200) {
        const lines = linesBy(verifier, checkpoint, text);
        witness.size = submission.size;
        foreign.delete(verifier);
        return lines;
      }
      const size = response.status === 409 ? decodeDecimal(text.replace(/\n$/, '')) : undefined;
      if (size === undefined || size === oldSize || size > submission.size || tries === TRIES) {
        const isOther =
          response.status === 422 ||
          (response.status === 409 &&
            oldSize === submission.size &&
            (size ?? submission.size) === submission.size);
        if (isOther) await recordConflict(witness, 'other', submission.size);
        else if (size !== undefined && size > submission.size)
          await recordConflict(witness, size, submission.size);
        throw responseError(verifier, response.status, text);
      }
      witness.size = size;
      oldSize = size;
    }
  }

  async function requestCosignature(witness: Witness, signedSnapshot: SignedSnapshot): Promise<string> {
    const { name } = witness.verifier;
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
      const unrenewed = new Set(witnesses.map(({ verifier }) => verifier));
      const requests = ready.map(async (witness) => {
        const more = await requestCosignature(witness, signedSnapshot);
        collected += more;
        if (more !== '') unrenewed.delete(witness.verifier);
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
        name: witness.verifier.name,
        async query() {
          await submit(witness, submission).catch((error: unknown) => {
            // An on-path attacker can forge a rejection, so only a cosignature or a conflict counts
            // as a response.
            if (!foreign.has(witness.verifier)) throw error;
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
function linesBy(verifier: Verifier, note: string, response: string): string {
  let lines = '';
  try {
    lines = knownLines(addSignatures(note, response), [verifier]);
  } catch {
    // A malformed response is reported below.
  }
  if (lines !== '') return lines;
  throw new QedError('signature-invalid', `${verifier.name} returned an invalid cosignature`);
}

function responseError({ name }: Verifier, status: number, text: string): QedError {
  const detail = text
    .slice(0, 200)
    .replace(/\p{Control}/gu, ' ')
    .trim();
  const message = `the witness ${name} returned ${status}: ${detail}`;
  return isTransientStatus(status)
    ? new QedError('unreachable', message)
    : new QedError('server-failed', message);
}
