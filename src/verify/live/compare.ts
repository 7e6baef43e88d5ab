// Compares the checkpoints that someone has kept with a live log, by routes that need no access to
// its events.
//
// Responses are unsigned, so only a valid proof of another root fails a comparison. Whatever else
// the log sends or withholds makes it incomplete. Each checkpoint needs its own proof: a log that
// was rewritten extends all that it has signed since.
import { hasCode, ifValid, QedError, reasonOf, type ErrorCode } from '../../base/errors.ts';
import { checkFromError } from '../../base/verdict.ts';
import { formatVkey } from '../../crypto/vkey.ts';
import { parseSignedSnapshot } from '../../protocol/proofs/proof.ts';
import { checkCosignatures } from '../../protocol/proofs/verify.ts';
import { needsQuorum, passed, QUORUM_CHECK, type Check } from '../checks.ts';
import { type Evidence } from '../evidence/evidence.ts';
import { historyLost, openHead, type Head, checkNotReplaced } from '../head.ts';
import { openSnapshot, type OpenedSnapshot } from '../snapshot-head.ts';
import { isSameTree } from '../tracker.ts';
import { type TreeHead, type TrustRoot, type PastKey } from '../trust.ts';
import { acceptSnapshot, headSource } from './accept-snapshot.ts';
import { deadline, type VerifierSession } from './session.ts';
import { relate, relateByProof, type Relation } from '../relate.ts';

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
    if (known) this.#report(this.#judge(relate(this.#trust, head, known), head, known)!);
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
    const before = this.#live ?? this.#trust.past[0];
    const json = await headSource(this.#session, deadline(this.#session)).latest();
    this.#live = openSnapshot(this.#trust, parseSignedSnapshot(json), 'live', this.#session.primitives);
    return before && this.#compare(before, this.#live);
  }

  /** Returns the problem, unless `live` extends `kept`. */
  async #compare(kept: Head | PastKey, live: OpenedSnapshot): Promise<Check | undefined> {
    if ('note' in kept) checkNotReplaced(this.#trust, kept, live);
    const source = headSource(this.#session, deadline(this.#session));
    return this.#judge(
      await relateByProof(this.#trust, kept, live, source, this.#session.primitives.hash),
      kept,
      live,
    );
  }

  #judge(relation: Relation, kept: Head | PastKey, live: Head): Check | undefined {
    if (relation.kind === 'forked') this.#evidence ??= relation.evidence;
    return problemOf(relation, kept, live);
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

/** Words a relation. Throws for an invalid proof, which counts like a refused one. */
function problemOf(relation: Relation, kept: Head | PastKey, live: Head): Check | undefined {
  const { size } = kept;
  const isSigned = 'note' in kept;
  switch (relation.kind) {
    case 'extends':
      return undefined;
    case 'forked': {
      if (!isSigned)
        return failed(`the log does not begin with the ${size} events that the trust file names`);
      const finding = `the log has signed another history of its first ${size} events`;
      return failed(
        relation.evidence
          ? finding
          : `${finding}, with a later key. Evidence needs one key, so keep the file and the trust file`,
      );
    }
    case 'shorter':
      return shorter(live.size, isSigned ? `has signed ${size} before` : `the trust file has ${size}`);
    case 'cut': {
      const { message, code } = historyLost({ ...kept, origin: relation.cut.verifier.name }, relation.cut);
      return incomplete(`according to the trust file, ${message}. Keep the file`, code);
    }
    case 'unproven':
      if (relation.cause === 'proof')
        throw new QedError('consistency-mismatch', `its proof from size ${size} to ${live.size} is invalid`);
      return relation.cause === 'standby'
        ? standbyDiffers(live, kept)
        : incomplete(
            `the log does not confirm the checkpoint of size ${size}, which a thief may have signed with the revoked key`,
            'key-revoked',
          );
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
    `the standby origin ${origin} does not extend the checkpoint of size ${size}. A recovery may have lost events. Keep the file, and get the new trust file from the operator`,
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
