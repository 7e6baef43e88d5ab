// Compares the checkpoints that someone has kept with a live log, by routes that need no access to
// its events.
//
// Responses are unsigned, so only a valid proof of another root fails a comparison. Whatever else
// the log sends or withholds makes it incomplete. Each checkpoint needs its own proof: a log that
// was rewritten extends all that it has signed since. All files and the stored head meet one
// snapshot, or else a log could show each of them the history that it expects.
import { ifValid, QedError, reasonOf, type ErrorCode } from '../../base/errors.ts';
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
import { relate, relateByProof, type Relation, isRevoked, survivingSize } from '../relate.ts';

const REQUESTS_AT_ONCE = 8;
/** After this many proofs that are missing or invalid, the log is not asked for more. */
const REFUSALS_MAX = 16;
/** The checkpoints that are remembered. One that repeats after more of them is compared again. */
export const RECENT_MAX = 4_096;

const ADVICE = 'Keep the file, compare it again later, and ask the operator';

/** A check that did not pass. */
interface Problem extends Check {
  readonly evidence?: Evidence | undefined;
  readonly concernsStoredHead?: boolean;
}

/** The state of the log that all files of one command are compared with. */
export class ComparedLog {
  readonly session: VerifierSession;
  readonly trust: TrustRoot;
  readonly storedHeads: readonly Head[];
  #snapshot: OpenedSnapshot | undefined;
  #problem: Problem | undefined;
  #skipsStoredHead = false;
  /** False once the log has had the chance to catch up with a file, and has not. */
  #mayGrow = true;

  /**
   * `storedNotes` are the checkpoints of the stored heads. The session itself must have none,
   * because it would then reject a rewritten log before any file is compared.
   */
  constructor(session: VerifierSession, trust: TrustRoot, storedNotes: readonly string[]) {
    this.session = session;
    this.trust = trust;
    this.storedHeads = storedNotes.flatMap((note) => {
      try {
        return openHead(trust, note, 'stored', session.primitives.verify);
      } catch (error) {
        const advice = 'Use the newest trust file of this log';
        this.#report(ofStoredHead(incomplete(`${reasonOf(error)}. ${advice}`, 'trust-outdated')));
        return [];
      }
    });
  }

  /** The log's latest snapshot. Only one that is proven to extend it can replace it. */
  get snapshot(): OpenedSnapshot | undefined {
    return this.#snapshot;
  }

  /** Why the snapshot is missing, or is not known to extend the stored head and the `past` root. */
  get problem(): Problem | undefined {
    return this.#problem;
  }

  /** True if the trust file disowns the stored head, which then says nothing about the log. */
  get skipsStoredHead(): boolean {
    return this.#skipsStoredHead;
  }

  /** Fetches the snapshot, and again for a larger size: a feed's file can grow meanwhile. */
  async reach(size: number): Promise<void> {
    if (!this.#mayGrow || size <= (this.#snapshot?.size ?? -1)) return;
    this.#report(await this.#advance().catch(unproven));
    this.#mayGrow = size <= (this.#snapshot?.size ?? -1);
  }

  /** Returns the problem, unless `live` extends `kept`. Rejects if the log proves nothing. */
  async compare(kept: Head | PastKey, live: OpenedSnapshot): Promise<Problem | undefined> {
    const { session, trust } = this;
    if ('note' in kept) checkNotReplaced(trust, kept, live);
    const source = headSource(session, deadline(session));
    return problemOf(await relateByProof(trust, kept, live, source, session.primitives.hash), kept, live);
  }

  async #advance(): Promise<Problem | undefined> {
    const { session, trust } = this;
    const json = await headSource(session, deadline(session)).latest();
    const live = openSnapshot(trust, parseSignedSnapshot(json), 'live', session.primitives);
    const change = this.#snapshot && (await this.compare(this.#snapshot, live));
    if (change) return change;
    const isFirst = !this.#snapshot;
    this.#snapshot = live;
    if (!isFirst) return undefined;
    for (const head of this.storedHeads) await this.#compareStored(head, live);
    return trust.past[0] && this.compare(trust.past[0], live);
  }

  async #compareStored(head: Head, live: OpenedSnapshot): Promise<void> {
    try {
      const problem = await this.compare(head, live);
      // These codes come from the relation. In a refusal, the log could send any code.
      if (problem?.code === 'history-lost' || problem?.code === 'key-revoked') this.#skipsStoredHead = true;
      else this.#report(problem && ofStoredHead(problem));
    } catch (error) {
      this.#report(ofStoredHead(unproven(error)));
    }
  }

  #report(problem: Problem | undefined): void {
    this.#problem = worse(this.#problem, problem);
  }
}

/** The comparison of one file. */
export class Comparison {
  readonly #log: ComparedLog;
  /** The newest distinct checkpoints, by origin and size. */
  readonly #recent = new Map<string, Head>();
  #queue: Head[] = [];
  #count = 0;
  #largest: Head | undefined;
  #refusals = 0;
  #signatureProblem: Problem | undefined;
  #problem: Problem | undefined;

  constructor(log: ComparedLog) {
    this.#log = log;
  }

  /** Compares all notes, in any order. Stops at the first evidence. */
  async run(notes: AsyncIterable<string> | Iterable<string>) {
    for await (const note of notes) {
      this.#add(note);
      if (this.#queue.length >= REQUESTS_AT_ONCE) await this.#compareQueue();
      if (this.#problem?.evidence) break;
    }
    await this.#compareQueue();
    const count = this.#count;
    const largest = this.#largest;
    const live = this.#log.snapshot;
    const subject = count === 1 ? 'checkpoint' : `${count} checkpoints, the largest`;
    const unopposed: Problem =
      live && largest
        ? passed(
            'comparison',
            `the log at size ${live.size} extends the file's ${subject} of size ${largest.size}`,
          )
        : incomplete('the file has no checkpoint of this log');
    const { evidence, concernsStoredHead, ...comparison } =
      worse(this.#problem, this.#log.problem) ?? unopposed;
    const signed = largest && passed('signature', `trusted key ${formatVkey(largest.key)}`);
    return {
      count,
      largest,
      evidence,
      concernsStoredHead,
      signature: this.#signatureProblem ?? signed,
      comparison,
    };
  }

  /**
   * The quorum check for notes that `run` has found consistent. A quorum for the largest one, or
   * for the log that extends it, covers them all. A quorum under a revoked key does not count.
   */
  async checkQuorum(): Promise<readonly Check[]> {
    const { trust, session, snapshot } = this.#log;
    const { policy } = trust;
    const head = this.#largest;
    if (!needsQuorum(policy) || !head || !snapshot) return [];
    const { verify } = session.primitives;
    try {
      if (
        isRevoked(trust, head) ||
        !ifValid(() => checkCosignatures(head.note, { log: head.key, policy }, verify))
      )
        await acceptSnapshot(session, snapshot.signed, -1, deadline(session));
      return [QUORUM_CHECK];
    } catch (error) {
      return [{ ...unproven(error), name: 'quorum' }];
    }
  }

  #add(note: string): void {
    const { trust, session, storedHeads } = this.#log;
    let head: Head;
    try {
      head = openHead(trust, note, 'stored', session.primitives.verify);
    } catch (error) {
      // One damaged note must not hide what the others prove.
      const check = checkFromError('signature', error);
      const message = `a checkpoint in the file: ${check.message}`;
      this.#signatureProblem = worse(this.#signatureProblem, { ...check, message });
      return;
    }
    const id = `${head.origin} ${head.size}`;
    const known = this.#recent.get(id);
    if (head.size >= (this.#largest?.size ?? 0)) this.#largest = head;
    if (isSameTree(head, known)) return;
    // Two checkpoints of one key and size prove a fork without the log.
    for (const rival of known ? [known] : storedHeads) {
      const relation = relate(trust, head, rival);
      if (relation.kind === 'forked' && relation.evidence) this.#report(problemOf(relation, head, rival));
    }
    this.#recent.set(id, head);
    if (this.#recent.size > RECENT_MAX) this.#recent.delete(this.#recent.keys().next().value!);
    this.#count += 1;
    this.#queue.push(head);
  }

  async #compareQueue(): Promise<void> {
    const heads = this.#queue;
    this.#queue = [];
    if (heads.length === 0 || this.#problem?.evidence || this.#refusals >= REFUSALS_MAX) return;
    await this.#log.reach(Math.max(...heads.map((head) => survivingSize(this.#log.trust, head))));
    const live = this.#log.snapshot;
    if (live) await Promise.all(heads.map((head) => this.#compare(head, live)));
  }

  async #compare(head: Head, live: OpenedSnapshot): Promise<void> {
    try {
      this.#report(await this.#log.compare(head, live));
    } catch (error) {
      this.#refusals += 1;
      this.#report(unproven(error));
    }
  }

  #report(problem: Problem | undefined): void {
    this.#problem = worse(this.#problem, problem);
  }
}

/** Prefers evidence, then a failure, and then the first of the two. */
function worse(first: Problem | undefined, second: Problem | undefined): Problem | undefined {
  const both = [first, second];
  return both.find((one) => one?.evidence) ?? both.find((one) => one?.status === 'failed') ?? first ?? second;
}

function ofStoredHead(problem: Problem): Problem {
  return {
    ...problem,
    message: `compared with the stored head, ${problem.message}`,
    concernsStoredHead: true,
  };
}

/** Words a relation. Throws for an invalid proof, which counts like a refused one. */
function problemOf(relation: Relation, kept: Head | PastKey, live: Head): Problem | undefined {
  const { size } = kept;
  const isSigned = 'note' in kept;
  switch (relation.kind) {
    case 'extends':
      return undefined;
    case 'forked': {
      if (!isSigned)
        return failed(`the log does not begin with the ${size} events that the trust file names`);
      const finding = `the log has signed another history of its first ${size} events`;
      return relation.evidence
        ? { ...failed(finding), evidence: relation.evidence }
        : failed(
            `${finding}, with a later signing key. Evidence needs one key, so keep the file and the trust file`,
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
  if (error.code === 'log-empty') return shorter(0, 'has signed more before');
  const meaning =
    error.code === 'trust-outdated'
      ? 'It may be another log, or have a new signing key. Keep the file, and get the new trust file from the operator'
      : `It may be down or faulty, or hide a rewrite. ${ADVICE}`;
  return incomplete(`the log gave no proof: ${reasonOf(error)}. ${meaning}`, error.code);
}
