// With a policy, a snapshot is accepted only if the quorum cosigned it or an extension of it.
//
// Cosignatures arrive with published snapshots, up to ten times a second. For a snapshot between
// two publications, the client waits for the next one.
//
// All snapshots here are mutually consistent (verified-head.ts), so a quorum also covers every
// older snapshot. It does not prove their freshness: that takes a cosigned snapshot of equal or
// smaller size.
import { loadAlgorithms } from '../../crypto/policy.ts';
import { SKEW_MS } from '../../protocol/limits.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../../protocol/proofs/proof.ts';
import { checkCosignatures, type Primitives } from '../../protocol/proofs/verify.ts';
import { QedError, unless } from '../../base/errors.ts';
import { openSnapshot } from '../snapshot-head.ts';
import { type TrustRoot } from '../trust.ts';

export interface QuorumTrackerOptions {
  readonly trust: TrustRoot;
  readonly primitives: Primitives;
  readonly sleep: (milliseconds: number) => Promise<void>;
  readonly now: () => number;
}

export interface QuorumSource {
  /** Fetches the published snapshots starting at a version, as JSON. */
  readonly published: (version: number) => Promise<readonly unknown[]>;
  /** Verifies that a snapshot is consistent with the head. */
  readonly accept: (signed: SignedSnapshot) => Promise<unknown>;
  /** The timeout for cosignatures. */
  readonly waitMs: number;
}

export interface Quorum {
  /** A snapshot with a quorum that equals or extends the checked one. */
  readonly cosigned: SignedSnapshot;
  /**
   * Unix time in seconds: the checked snapshot contains all that the quorum had cosigned by then.
   * Undefined if only larger snapshots are known to have a quorum.
   */
  readonly time: number | undefined;
  /** The snapshot that supplies `time`. */
  readonly earlier: SignedSnapshot | undefined;
}

export interface QuorumTracker {
  /** Waits for a quorum for the checked snapshot. Null if the policy requires none. */
  readonly waitForQuorum: (signed: SignedSnapshot, source: QuorumSource) => Promise<Quorum | null>;
}

/** The number of published snapshots to fetch per request. The first usually has a quorum. */
export const PUBLISHED_MAX = 8;
const WAIT_MS = 50;
/**
 * Maximum number of quorum times to keep. Concurrent responses arrive out of order, so the newest
 * quorum time alone is not enough.
 */
const TIMES_MAX = 64;

export function createQuorumTracker({ trust, primitives, sleep, now }: QuorumTrackerOptions): QuorumTracker {
  let newest: SignedSnapshot | undefined;
  const times = new Map<number, { readonly time: number; readonly signed: SignedSnapshot }>();

  function record(signed: SignedSnapshot, time: number): SignedSnapshot {
    const { version } = signed.snapshot;
    // Drop times in the future, which would hide the correct ones that follow it.
    for (const [key, known] of times) if (known.time * 1000 > now() + SKEW_MS) times.delete(key);
    if (version >= (newest?.snapshot.version ?? 0)) newest = signed;
    if (time >= (times.get(version)?.time ?? 0)) times.set(version, { time, signed });
    if (times.size > TIMES_MAX) times.delete(Math.min(...times.keys()));
    return signed;
  }

  function quorumFor(version: number, cosigned: SignedSnapshot): Quorum {
    const [latest] = [...times.values()]
      .filter(({ signed }) => signed.snapshot.version <= version)
      .sort((a, b) => b.time - a.time);
    return { cosigned, time: latest?.time, earlier: latest?.signed };
  }

  /**
   * When the quorum cosigned the snapshot. Undefined if it has no quorum yet, and null if none is
   * required.
   */
  function quorumTimeOf(signed: SignedSnapshot): number | null | undefined {
    const { note, key } = openSnapshot(trust, signed, 'live', primitives);
    const check = () => checkCosignatures(note, { log: key, policy: trust.policy }, primitives.verify);
    return unless('cosignatures-missing', check)?.quorumTime;
  }

  async function pollQuorum(version: number, source: QuorumSource): Promise<Quorum | null> {
    const until = now() + source.waitMs;
    // Also counts iterations, so that the loop ends even with a frozen clock.
    for (let left = source.waitMs, from = version; ; left -= WAIT_MS) {
      const list = (await source.published(from)).map(parseSignedSnapshot);
      for (const signed of list.filter(({ snapshot }) => snapshot.version >= version)) {
        const time = quorumTimeOf(signed);
        if (time === undefined) continue;
        await source.accept(signed);
        return time === null ? null : quorumFor(version, record(signed, time));
      }
      // Move past a full page: snapshots from a witness outage never get a quorum.
      if (list.length === PUBLISHED_MAX) from = list.at(-1)!.snapshot.version;
      if (Math.min(left, until - now()) < WAIT_MS) {
        throw new QedError(
          'cosignatures-missing',
          `timed out waiting for a witness quorum to cosign version ${version}`,
          { hint: "Check the witnesses, and that the timeout exceeds the log's --witness-every." },
        );
      }
      await sleep(WAIT_MS);
    }
  }

  return {
    async waitForQuorum(signed: SignedSnapshot, source: QuorumSource) {
      await loadAlgorithms(trust.policy);
      const { version } = signed.snapshot;
      const time = quorumTimeOf(signed);
      if (time !== undefined) return time === null ? null : quorumFor(version, record(signed, time));
      if (newest && version < newest.snapshot.version) return quorumFor(version, newest);
      return pollQuorum(version, source);
    },
  };
}
