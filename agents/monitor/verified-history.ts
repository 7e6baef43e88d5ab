// The monitor's verified history: the head and recently checked snapshots. Snapshots of one version
// must have the same root. Different versions need a consistency proof from any node.
//
// One valid proof is sufficient, because proofs cannot be forged. A conflict is reported only if no
// node returns a valid proof and at least one returns an invalid one. The monitor then searches for
// conclusive evidence. Unreachable nodes prove nothing.
import { Mutex } from '../../src/base/mutex.ts';
import { splitView, type Evidence } from '../../src/verify/evidence/evidence.ts';
import { contradict, Recent } from '../../src/protocol/snapshot-conflicts.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { checkSignedSnapshot, type Primitives } from '../../src/protocol/proofs/verify.ts';
import { type Verifier } from '../../src/crypto/vkey.ts';
import { QedError } from '../../src/base/errors.ts';
import { type Store } from '../../src/storage/store.ts';
import { classifyFailure, type LogClient } from '../runtime/log/log-client.ts';
import { saveVerifiedHead, readVerifiedHead } from '../runtime/snapshots/verified-head.ts';
import { isConclusive, type ConsistencyCheck } from '../runtime/snapshots/check-consistency.ts';

/** A node that serves proofs. */
export interface Prover {
  readonly url: string;
  readonly client: Pick<LogClient, 'covering'>;
  readonly prove: ConsistencyCheck;
}

export interface VerifiedHistoryOptions {
  readonly log: Verifier;
  readonly primitives: Primitives;
  /** Stores the head. */
  readonly state: Store;
  /** Nodes that responded to the last poll come first. */
  readonly provers: () => readonly Prover[];
  /** The latest previously seen snapshot at or before a version. */
  readonly before: (version: number) => Promise<SignedSnapshot | undefined>;
}

export type ConsistencyResult =
  /** Lists nodes that returned an invalid proof although another returned a valid one. */
  | { readonly kind: 'agrees'; readonly faultyNodes: readonly string[] }
  | { readonly kind: 'contradicts'; readonly known: SignedSnapshot; readonly evidence: Evidence }
  /** No node returned a proof, valid or invalid. */
  | { readonly kind: 'unproven'; readonly error: QedError };

export interface VerifiedHistory {
  readonly head: SignedSnapshot | undefined;
  /** The signature of the snapshot must have been checked. */
  readonly verify: (signed: SignedSnapshot) => Promise<ConsistencyResult>;
  /** The cached verified snapshot at a version, if any. */
  readonly known: (version: number) => SignedSnapshot | undefined;
}

/** Size of the verified-snapshot cache, which avoids repeated proofs. */
const KNOWN_MAX = 4_096;

export function openVerifiedHistory(options: VerifiedHistoryOptions): VerifiedHistory {
  const { log, primitives, state } = options;
  let head = readVerifiedHead(state, log, primitives);
  const known = new Recent<SignedSnapshot>(KNOWN_MAX);
  const mutex = new Mutex();
  if (head) known.set(head.snapshot.version, head);

  async function take(signed: SignedSnapshot): Promise<void> {
    known.set(signed.snapshot.version, signed);
    if (head && head.snapshot.version >= signed.snapshot.version) return;
    await saveVerifiedHead(state, signed);
    head = signed;
  }

  async function verifyNow(signed: SignedSnapshot): Promise<ConsistencyResult> {
    const reference = known.get(signed.snapshot.version) ?? head;
    const result =
      reference === undefined
        ? { kind: 'agrees' as const, faultyNodes: [] }
        : await join(reference, signed, options);
    if (result.kind === 'agrees') await take(signed);
    const hasResponded = result.kind === 'unproven' && result.error.kind !== 'unavailable';
    return hasResponded ? ((await verifyAgainstEarlier(signed)) ?? result) : result;
  }

  /** Nodes that are behind the head can still prove something about earlier snapshots. */
  async function verifyAgainstEarlier(signed: SignedSnapshot): Promise<ConsistencyResult | undefined> {
    const { version } = signed.snapshot;
    for (const upTo of [version, version - 1]) {
      const earlier = await options.before(upTo);
      if (earlier === undefined) return undefined;
      const result = await join(earlier, signed, options);
      if (result.kind === 'contradicts') return result;
      if (earlier.snapshot.version < version) return undefined;
    }
    return undefined;
  }

  return {
    get head() {
      return head;
    },
    known: (version) => known.get(version),
    verify: (signed) => mutex.run(() => verifyNow(signed)),
  };
}

/** Requests a consistency proof for two snapshots from each node in turn. */
async function join(
  known: SignedSnapshot,
  signed: SignedSnapshot,
  { log, primitives, provers }: VerifiedHistoryOptions,
): Promise<ConsistencyResult> {
  const accusations: { readonly url: string; readonly evidence: Evidence }[] = [];
  let error = new QedError('unreachable', 'cannot fetch a proof: no node of the log is known');
  if (contradict(known, signed))
    return { kind: 'contradicts', known, evidence: splitView(log, known.checkpoint, signed.checkpoint) };
  if (known.snapshot.version === signed.snapshot.version) return { kind: 'agrees', faultyNodes: [] };
  const candidates = provers();
  for (const { url, prove } of candidates) {
    const found = await catchRemoteError(() => prove(known, signed));
    // An error response is more informative than a connection failure.
    if (found instanceof QedError) error = error.kind === 'unavailable' ? found : error;
    else if (found === undefined) return { kind: 'agrees', faultyNodes: accusations.map((one) => one.url) };
    else accusations.push({ url, evidence: found });
  }
  const [accusation] = accusations;
  if (accusation === undefined) return { kind: 'unproven', error };
  const proven =
    accusations.find(({ evidence }) => isConclusive(evidence)) ??
    (await findConclusiveEvidence([known, signed], candidates, log, primitives));
  return { kind: 'contradicts', known, evidence: (proven ?? accusation).evidence };
}

/**
 * Searches for conclusive evidence. An invalid proof is not conclusive, but the signed snapshots
 * covering the two versions may be.
 */
async function findConclusiveEvidence(
  states: readonly SignedSnapshot[],
  provers: readonly Prover[],
  log: Verifier,
  primitives: Primitives,
): Promise<{ readonly evidence: Evidence } | undefined> {
  for (const { client, prove } of provers) {
    for (const one of states) {
      const found = await catchRemoteError(async () => {
        const covering = await client.covering(one.snapshot.version);
        checkSignedSnapshot(covering, { log }, primitives);
        return prove(one, covering);
      });
      if (found !== undefined && !(found instanceof QedError) && isConclusive(found))
        return { evidence: found };
    }
  }
  return undefined;
}

/** Returns remote errors as values and throws local ones. */
async function catchRemoteError<Result>(query: () => Promise<Result>): Promise<Result | QedError> {
  try {
    return await query();
  } catch (error) {
    classifyFailure(error);
    if (error instanceof QedError) return error;
    throw error;
  }
}
