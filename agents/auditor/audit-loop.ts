// Runs a pass of the auditor whenever the tracker's verified head advances, and turns its findings
// into alerts. Snapshots that the replica covers are compared locally; the tracker proves the rest.
import { type PrivateReaders } from '../../src/server/archive/private-reader.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { progressLog, type Logger } from '../../src/core/base/logger.ts';
import { backoffMs } from '../../src/core/base/retry.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { concatAll, decodeUtf8, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { formatLine, parseLine } from '../../src/server/gossip/snapshots.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { Recent } from '../../src/core/protocol/snapshot-conflicts.ts';
import { corruptReplica } from '../../src/server/replay/audit-replica-storage.ts';
import { proveInsideBatch, type SignedTree } from '../../src/server/replay/batch-end.ts';
import { describeCheckpoint, headOf, type SignedHead } from '../../src/server/replay/log-source.ts';
import {
  continuedBatch,
  describeViolation,
  implicatesLog,
  type Rule,
  type Violation,
} from '../../src/server/replay/public-rules.ts';
import { openTree } from '../../src/server/replay/tile-reader.ts';
import { readEntries } from '../../src/server/replay/tile-source.ts';
import { versionsFrom } from '../../src/server/state/payloads.ts';
import { type Files } from '../../src/server/storage/archive-files.ts';
import { entryAt, inclusionProof } from '../../src/core/trees/history/reader.ts';
import { BACKLOG_MS } from '../runtime/alerts/conditions.ts';
import { remoteError } from '../runtime/log/log-client.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { type Readiness } from '../runtime/readiness.ts';
import { forkAlert } from '../runtime/snapshots/fork-alert.ts';
import { type HeadTracker } from '../runtime/snapshots/head-tracker.ts';
import { type Checks } from './checks.ts';
import { isAccessDenied, READ_KEY_HINT, type Pass, type Replayer } from './pass.ts';
import { forkEvidence, ONE_KEY, relate } from '../../src/core/verify/relate.ts';
import { type TreeHead } from '../../src/core/verify/trust.ts';

export interface AuditOptions extends WatchContext, Pick<Pass, 'signal'> {
  readonly tracker: Pick<HeadTracker, 'head' | 'offer' | 'pending' | 'knownSize'>;
  readonly replayer: Replayer;
  readonly files: Files;
  readonly readers: PrivateReaders;
  readonly logger: Logger;
}

const SUBJECTS: Partial<Record<Rule, string>> = {
  time: 'hyper tree',
  'hyper-digest': 'hyper tree',
  link: 'label index',
  'index-digest': 'label index',
};
/** Lag that raises an alert, after the initial catch-up. */
const LAG_MS = 60_000;
/** Checkpoints that wait for the entry after them. */
const UNCHECKED_MAX = 1_024;

export class Audit {
  /** The newest snapshot that is replayed completely. */
  head: SignedSnapshot | undefined;
  /** The invalid batch, after which nothing can be verified. */
  stopped: { readonly version: number; readonly why: string } | undefined;
  private readonly options: AuditOptions;
  /** The size that was signed when the replay last fell behind. */
  private goal: { readonly size: number; readonly since: number } | undefined;
  /** By size: checkpoints that are not known to end a batch. */
  private readonly unchecked = new Map<number, SignedHead>();
  /** Sizes that `recheck` has submitted, so that it reports each once. */
  private readonly rechecked = new Recent<true>(UNCHECKED_MAX);
  private idle = new AbortController();

  constructor(options: AuditOptions) {
    this.options = options;
    const { head } = options.tracker;
    if (!head || head.snapshot.version >= this.size) return;
    if (!this.matches(headOf(head))) throw corruptReplica('it does not match the verified head');
    this.head = head;
  }

  get size(): number {
    return this.options.replayer.replica.size;
  }

  /** The root that the agent may cosign. */
  rootAt(size: number): Uint8Array | undefined {
    const { replica, withheld } = this.options.replayer;
    return size <= this.size && !withheld() ? replica.rootAt(size) : undefined;
  }

  /** False if the replay has shown that the log must not sign this size. */
  endsBatch(size: number): boolean {
    return !this.options.replayer.replica.isInsideBatch(size);
  }

  /** Submits a snapshot whose signature was verified. */
  offer(signed: SignedSnapshot): void {
    this.expectBatchEnd(headOf(signed));
    if (!this.compare(headOf(signed))) this.options.tracker.offer(signed);
  }

  /** Submits a snapshot again, if the replay has since found it to be inside a batch. */
  recheck(signed: SignedSnapshot): void {
    const size = signed.snapshot.version + 1;
    if (size >= this.size || this.endsBatch(size) || this.rechecked.has(size)) return;
    this.rechecked.set(size, true);
    this.offer(signed);
  }

  /** Submits a bare checkpoint, which the tracker cannot prove. */
  observe(checkpoint: SignedHead): void {
    const { log, raise } = this.options;
    this.expectBatchEnd(checkpoint);
    if (checkpoint.size === 0 || checkpoint.size > this.size || this.compare(checkpoint)) return;
    const message = `${log.name} signed a history at version ${checkpoint.size - 1} that differs from the replica (${describeCheckpoint(checkpoint)})`;
    raise({ kind: 'inconsistent', subject: 'history', code: 'consistency-mismatch', message });
  }

  behindEvents(): number {
    return Math.max(0, this.options.tracker.knownSize() - this.size);
  }

  behindMs(): number {
    const { tracker, now } = this.options;
    if (!this.goal || this.goal.size <= this.size) this.goal = { size: tracker.knownSize(), since: now() };
    return now() - this.goal.since;
  }

  /** Must be called regularly, even while a pass is running. */
  watch(): void {
    const { log, tracker, replayer, conditions } = this.options;
    // The log may withhold the proof of a fork.
    for (const signed of tracker.pending()) this.compare(headOf(signed));
    const error = replayer.withheld();
    const withheld = error && {
      code: error.code,
      message: `${error.message}. Nothing is cosigned. ${error.hint}`,
    };
    conditions.set('outage', 'log: payloads', withheld);
    const isLate = this.behindMs() >= LAG_MS && this.head && !this.stopped;
    const message = `the auditor is ${this.behindEvents()} events behind ${log.name}`;
    conditions.set('lag', 'verification', isLate ? { message } : undefined);
  }

  /** Repeats `advance` until the checks are closed. */
  start({ loop, attempt, signal }: Checks, readiness: Readiness, pollMs: number): void {
    const check = readiness.declare('replay', BACKLOG_MS);
    let failures = 0;
    signal.addEventListener('abort', () => this.wake());
    loop(async () => {
      this.idle = new AbortController();
      if (await attempt('entries', () => this.advance())) {
        failures = 0;
        check.progress(this.size, this.options.tracker.knownSize());
      } else if (this.options.tracker.head)
        return sleep(backoffMs(failures++, { initialMs: pollMs / 20, maxMs: pollMs }), signal);
      return sleep(pollMs, this.idle.signal);
    });
    loop(() => {
      this.watch();
      return sleep(pollMs, signal);
    });
  }

  /** Signals that the verified head has advanced. */
  wake(): void {
    this.idle.abort();
  }

  /** Replays up to the verified head. Rejects if a retry or another node may succeed. */
  async advance(): Promise<boolean> {
    const { log, tracker, replayer } = this.options;
    const { store } = replayer.replica;
    // After a restart, an invalid batch must yield the same evidence, or it would open a new case.
    const key = encodeUtf8(`xi${log.name}`);
    const saved = store.get(key);
    const rejected = saved && parseLine(decodeUtf8(saved) ?? '');
    const target = rejected && rejected.snapshot.version >= this.size ? rejected : tracker.head;
    if (!target || this.stopped) return false;
    const head = headOf(target);
    // Before the pass, which the log can make fail.
    if (this.head && this.unchecked.size > 0) await this.checkBatchEnds(headOf(this.head));
    const invalid = this.matches(head)
      ? undefined
      : await this.runPass(head).catch((error: unknown) => explain(error, head));
    if (!invalid) {
      this.head = target;
      return true;
    }
    if (!implicatesLog(invalid)) explain(invalid.error, head);
    this.stop(invalid, head);
    await store.write([{ type: 'put', key, value: encodeUtf8(formatLine(target)) }]);
    return false;
  }

  private async runPass(head: SignedHead): Promise<Violation | undefined> {
    const { log, files, tracker, replayer, primitives } = this.options;
    const treeOf = (checkpoint: SignedHead) => openTree({ files, hash: primitives.hash, checkpoint });
    const show = progressLog(this.options.logger);
    return replayer.run({
      ...this.options,
      head: { ...head, key: log },
      tree: await treeOf(head),
      newestTree: () => treeOf(tracker.head ? headOf(tracker.head) : head),
      // Otherwise a log could hide false derived labels by withholding their payloads.
      requiresPayloads: true,
      onProgress: ({ size }) => show({ step: 'verified', events: size, of: head.size }),
    });
  }

  private expectBatchEnd(checkpoint: SignedHead): void {
    const { size } = checkpoint;
    // A checkpoint that is known to be invalid must not be crowded out by those that wait for
    // replay.
    const limit = size < this.size ? 2 * UNCHECKED_MAX : UNCHECKED_MAX;
    if (this.unchecked.size < limit && (size >= this.size || !this.endsBatch(size)))
      this.unchecked.set(size, checkpoint);
  }

  /** `head` is replayed. A checkpoint is kept until it is cleared, or its evidence is built. */
  private async checkBatchEnds(head: SignedHead): Promise<void> {
    for (const [size, checkpoint] of this.unchecked) {
      if (size >= head.size) continue;
      if (!this.endsBatch(size)) {
        const evidence = await proveInsideBatch(checkpoint, this.replayedTree(head)).catch(remoteError);
        const isProven = !(evidence instanceof QedError);
        const invalid = { ...continuedBatch(size), evidence: isProven ? evidence : undefined };
        const what = isProven ? 'checkpoint' : describeCheckpoint(checkpoint);
        this.report(invalid, `signed an invalid ${what}: ${describeViolation(invalid, head)}`, 'checkpoints');
        if (!isProven) return;
      }
      this.unchecked.delete(size);
    }
  }

  /** Only a replica in memory needs the log for this. */
  private replayedTree(head: SignedHead): SignedTree {
    const { log, files, replayer } = this.options;
    const { view, hasEntries } = replayer.replica;
    const { hash } = view;
    const entries = async (from: number, to: number) =>
      hasEntries
        ? concatAll(versionsFrom(from, to - from).map((version) => entryAt(view, version)))
        : readEntries(await openTree({ files, hash, checkpoint: head }), from, to);
    const inclusion = (version: number) => Promise.resolve(inclusionProof(view, version, head.size));
    return { log, hash, head, entries, inclusion };
  }

  private report({ error: { code }, evidence }: Violation, finding: string, subject: string): void {
    const { log, raise } = this.options;
    const alert = { subject, code, message: `${log.name} ${finding}` };
    raise(evidence ? { ...alert, kind: 'tampering', evidence } : { ...alert, kind: 'inconsistent' });
  }

  private stop(invalid: Violation, head: SignedHead): void {
    const { log, conditions } = this.options;
    const { rule, version, error, evidence } = invalid;
    this.stopped = { version, why: error.message };
    const finding = `signed an invalid batch: ${describeViolation(invalid, head)}; later entries cannot be verified`;
    this.report(invalid, finding, SUBJECTS[rule] ?? 'log rules');
    // Acknowledging the case must not make a stopped auditor healthy.
    if (evidence)
      conditions.set('outage', 'auditor', {
        message: `the replay of ${log.name} stopped at version ${version}`,
      });
  }

  /** True if the replica extends the checkpoint. */
  matches(kept: TreeHead): boolean {
    const { size, rootAt } = this.options.replayer.replica;
    const startRoot = kept.size <= size ? rootAt(kept.size) : null;
    return relate(ONE_KEY, kept, { size }, { startRoot }).kind === 'extends';
  }

  /** True if the replica confirms the checkpoint, or refutes it with evidence. */
  private compare(other: SignedHead): boolean {
    if (this.matches(other)) return true;
    // Evidence needs a signed head, and the replica can be ahead of the last one.
    const known = this.head && headOf(this.head);
    const { size } = other;
    if (!known || known.size < size) return false;
    const { log, raise, replayer } = this.options;
    const { rootAt, consistency } = replayer.replica;
    const proof = { startRoot: rootAt(size), hashes: consistency(size, known.size) };
    const evidence = forkEvidence(log, other, known, proof);
    raise(forkAlert(log, evidence, [size - 1]));
    return true;
  }
}

/** Adds the remedy for a denied request, or the checkpoint that a response contradicts. */
function explain(cause: unknown, head: SignedHead): never {
  if (isAccessDenied(cause))
    throw new QedError(cause.code, `${cause.message}. Nothing is cosigned. ${READ_KEY_HINT}`, { cause });
  if (!(cause instanceof QedError) || cause.kind !== 'verification') throw cause;
  const { code, message, hint } = cause;
  throw new QedError(code, `${message} (${describeCheckpoint(head)})`, { cause, hint });
}
