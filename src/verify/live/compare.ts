// Compares the checkpoints that someone has kept with a live log, by routes that need no access to
// its events.
//
// Responses are unsigned, so only a valid proof of another root fails a comparison. Whatever else
// the log sends or withholds makes it incomplete. Each checkpoint needs its own proof: a log that
// was rewritten extends all that it has signed since.
import { hasCode, ifValid, QedError, reasonOf, type ErrorCode } from '../../base/errors.ts';
import { checkFromError } from '../../base/verdict.ts';
import { equalBytes } from '../../crypto/encoding.ts';
import { formatVkey } from '../../crypto/vkey.ts';
import { parseSignedSnapshot } from '../../protocol/proofs/proof.ts';
import { checkCosignatures, incrementalHashes } from '../../protocol/proofs/verify.ts';
import { checkConsistency, growthFromNext } from '../../trees/history/verify.ts';
import { splitPoint } from '../../trees/history/position.ts';
import { needsQuorum, passed, QUORUM_CHECK, type Check } from '../checks.ts';
import { inconsistent, provenPrefix, splitView, type Evidence, type Growth } from '../evidence/evidence.ts';
import { continuity, historyLost, openHead, pastOf, type Head } from '../head.ts';
import { openSnapshot, type OpenedSnapshot } from '../snapshot-head.ts';
import { isSameTree } from '../tracker.ts';
import { type TreeHead, type TrustRoot } from '../trust.ts';
import { acceptSnapshot, fetchIncremental } from './accept-snapshot.ts';
import { get } from './caller.ts';
import { deadline, type VerifierSession } from './session.ts';

const REQUESTS_AT_ONCE = 8;
/** After this many proofs that are missing or invalid, the log is not asked for more. */
const REFUSALS_MAX = 16;
/** The checkpoints that are remembered. One that repeats after more of them is compared again. */
export const RECENT_MAX = 4_096;

const ADVICE = 'Keep the file, compare it again later, and ask the operator';

export class Comparison {
  readonly #session: VerifierSession;
  readonly #trust: TrustRoot;
  /** The newest distinct checkpoints, by origin and size. */
  readonly #recent = new Map<string, Head>();
  #queue: Head[] = [];
  #count = 0;
  #largest: Head | undefined;
  #live: OpenedSnapshot | undefined;
  /** False once the log has had the chance to catch up with the file, and has not. */
  #mayGrow = true;
  #refusals = 0;
  #evidence: Evidence | undefined;
  /** The worst result so far of the file's signatures, and of the comparison. */
  readonly #problems = new Map<Check['name'], Check>();

  /** The session must have no stored head, which would reject a rewritten log without evidence. */
  constructor(session: VerifierSession, trust: TrustRoot) {
    this.#session = session;
    this.#trust = trust;
  }

  /** Compares all notes, in any order. Stops at the first evidence. */
  async run(notes: AsyncIterable<string> | Iterable<string>) {
    for await (const note of notes) {
      this.#add(note);
      if (this.#queue.length >= REQUESTS_AT_ONCE) await this.#compareQueue();
      if (this.#evidence) break;
    }
    await this.#compareQueue();
    const [count, largest, live] = [this.#count, this.#largest, this.#live];
    const subject = count === 1 ? 'checkpoint' : `${count} checkpoints, the largest`;
    const extended = `the log at size ${live?.size} extends the file's ${subject} of size ${largest?.size}`;
    const signed = largest && passed('signature', `trusted key ${formatVkey(largest.key)}`);
    const nothing = incomplete('the file has no checkpoint of this log');
    return {
      count,
      largest,
      /** The log's latest checkpoint, if it sent a valid one. */
      checkpoint: live?.note,
      evidence: this.#evidence,
      signature: this.#problems.get('signature') ?? signed,
      comparison: this.#problems.get('comparison') ?? (live ? passed('comparison', extended) : nothing),
    };
  }

  /**
   * The quorum check for notes that `run` has found consistent. A quorum for the largest one, or
   * for the log that extends it, covers them all.
   */
  async checkQuorum(): Promise<readonly Check[]> {
    const [{ policy }, head, live, session] = [this.#trust, this.#largest, this.#live, this.#session];
    if (!needsQuorum(policy) || !head || !live) return [];
    const { verify } = session.primitives;
    try {
      if (!ifValid(() => checkCosignatures(head.note, { log: head.key, policy }, verify)))
        await acceptSnapshot(session, live.signed, -1, deadline(session));
      return [QUORUM_CHECK];
    } catch (error) {
      return [{ ...unproven(error), name: 'quorum' }];
    }
  }

  #add(note: string): void {
    let head: Head;
    try {
      head = openHead(this.#trust, note, 'stored', this.#session.primitives.verify);
    } catch (error) {
      // One damaged note must not hide what the others prove.
      const check = checkFromError('signature', error);
      this.#report({ ...check, message: `a checkpoint in the file: ${check.message}` });
      return;
    }
    const id = `${head.origin} ${head.size}`;
    const known = this.#recent.get(id);
    if (head.size >= (this.#largest?.size ?? 0)) this.#largest = head;
    if (isSameTree(head, known)) return;
    if (known) this.#report(this.#convict(head, known, { startRoot: known.root, hashes: [] }));
    this.#recent.set(id, head);
    if (this.#recent.size > RECENT_MAX) this.#recent.delete(this.#recent.keys().next().value!);
    this.#count += 1;
    this.#queue.push(head);
  }

  async #compareQueue(): Promise<void> {
    const heads = this.#queue;
    this.#queue = [];
    if (heads.length === 0 || this.#evidence) return;
    const size = Math.max(...heads.map((head) => head.size));
    // A feed can append to the file while it is read.
    if (this.#mayGrow && size > (this.#live?.size ?? -1)) {
      await this.#attempt(() => this.#advance());
      this.#mayGrow = size <= (this.#live?.size ?? -1);
    }
    const live = this.#live;
    if (live) await Promise.all(heads.map((head) => this.#attempt(() => this.#compare(head, live))));
  }

  /** Fetches the latest snapshot, which must extend the one before, or the trust file's cut. */
  async #advance(): Promise<Check | undefined> {
    const [before, live] = [this.#live, await this.#fetchSnapshot('latest')];
    this.#live = live;
    if (before) return this.#compare(before, live);
    const [cut] = continuity(this.#trust, undefined, live).prefixes;
    if (!cut) return undefined;
    if (cut.size > live.size) return shorter(live.size, `the trust file has ${cut.size}`);
    if (!(await this.#otherPrefix(cut, live))) return undefined;
    if (cut.code === 'trust-outdated') return standbyDiffers(live, cut);
    return failed(`the log does not begin with the ${cut.size} events that the trust file names`);
  }

  /** Returns the problem, unless `live` extends `head`. */
  async #compare(head: Head, live: OpenedSnapshot): Promise<Check | undefined> {
    const { prefixes, lostAfter } = continuity(this.#trust, head, live);
    if (lostAfter) {
      const { message, code } = historyLost(head, lostAfter);
      return incomplete(`according to the trust file, ${message}. Keep the file`, code);
    }
    if (head.size === 0) return undefined;
    if (head.size > live.size) return shorter(live.size, `has signed ${head.size} before`);
    const other = await this.#otherPrefix(head, live);
    if (!other) return undefined;
    if (prefixes.at(-1)!.code === 'trust-outdated') return standbyDiffers(live, head);
    return this.#convict(head, other.newer, other);
  }

  /**
   * Undefined if `live` extends the tree. Otherwise the proof that the log has signed a history
   * with another root at that size. Throws if the log proves neither.
   */
  async #otherPrefix({ size, root }: TreeHead, live: OpenedSnapshot) {
    const { hash } = this.#session.primitives;
    const hashes = await this.#fetchProof(size, live);
    if (checkConsistency(hash, size, root, live.size, live.root, hashes)) return undefined;
    let [newer, growth] = [live, provenPrefix(hash, size, live.signed, hashes)];
    // The proof for a size of 2^k omits the root, but the proof for the next size has it. The root
    // of size 1 is in no such proof.
    if (!growth && size === 1) {
      newer = await this.#fetchSnapshot(0);
      growth = provenPrefix(hash, size, newer.signed, []);
    } else if (!growth && splitPoint(size + 1) === size)
      growth = growthFromNext(hash, size, live.size, live.root, await this.#fetchProof(size + 1, live));
    if (growth && !equalBytes(growth.startRoot, root)) return { ...growth, newer };
    throw new QedError('consistency-mismatch', `its proof from size ${size} to ${live.size} is invalid`);
  }

  /** Judges a proof that `newer` begins with another tree than `head`, and keeps it as evidence. */
  #convict(head: Head, newer: Head, growth: Growth): Check {
    const other = `another history of its first ${head.size} events`;
    if (pastOf(this.#trust, head)?.isRevoked)
      return incomplete(
        `the log has ${other}, but a thief may have signed the file with the revoked key of ${head.origin}`,
        'key-revoked',
      );
    if (head.origin !== newer.origin)
      return failed(
        `the log has signed ${other}, with a later key. Evidence needs one key, so keep the file and the trust file`,
      );
    this.#evidence ??=
      head.size === newer.size
        ? splitView(head.key, head.note, newer.note)
        : inconsistent(head.key, head.note, newer.note, growth);
    return failed(`the log has signed ${other}`);
  }

  async #fetchSnapshot(version: number | 'latest'): Promise<OpenedSnapshot> {
    const { caller, primitives } = this.#session;
    const json = await caller.callJson(get(`/snapshots/${version}`), deadline(this.#session));
    return openSnapshot(this.#trust, parseSignedSnapshot(json), 'live', primitives);
  }

  async #fetchProof(size: number, live: TreeHead): Promise<readonly Uint8Array[]> {
    const [start, end] = [size - 1, live.size - 1];
    if (start === end) return [];
    const json = await fetchIncremental(this.#session, start, end, deadline(this.#session));
    return incrementalHashes(json, start, end);
  }

  async #attempt(work: () => Promise<Check | undefined>): Promise<void> {
    if (this.#refusals >= REFUSALS_MAX) return;
    try {
      const problem = await work();
      if (problem) this.#report(problem);
    } catch (error) {
      this.#refusals += 1;
      this.#report(hasCode(error, 'log-empty') ? shorter(0, 'has signed more before') : unproven(error));
    }
  }

  /** Keeps the first failure of each check, or else its first problem. */
  #report(check: Check): void {
    const known = this.#problems.get(check.name);
    if (!known || (known.status !== 'failed' && check.status === 'failed'))
      this.#problems.set(check.name, check);
  }
}

function incomplete(message: string, code?: ErrorCode): Check {
  return { name: 'comparison', status: 'incomplete', message, ...(code && { code }) };
}

function failed(message: string): Check {
  return { name: 'comparison', status: 'failed', message, code: 'consistency-mismatch' };
}

function shorter(size: number, expected: string): Check {
  return incomplete(
    `the log has ${size} events, but ${expected}. It may be lagging, restored from a backup, or rewritten, which shows once it has grown. ${ADVICE}`,
    'head-rollback',
  );
}

/** The trust file does not say where a standby key took over, so a recovery may explain this. */
function standbyDiffers({ origin }: Head, { size }: TreeHead): Check {
  return incomplete(
    `the standby origin ${origin} has other events in its first ${size}. A recovery may have lost some. Keep the file, and get the new trust file from the operator`,
    'trust-outdated',
  );
}

function unproven(error: unknown): Check {
  if (!(error instanceof QedError)) throw error;
  const meaning =
    error.code === 'trust-outdated'
      ? 'It may be another log, or have a new key. Keep the file, and get the new trust file from the operator'
      : `It may be down or faulty, or hide a rewrite. ${ADVICE}`;
  return incomplete(`the log gave no proof: ${reasonOf(error)}. ${meaning}`, error.code);
}
