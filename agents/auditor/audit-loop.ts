// Runs a pass of the auditor whenever the tracker's verified head advances, and turns its findings
// into alerts. Snapshots that the replica covers are compared locally; the tracker proves the rest.
import { type PrivateReaders } from '../../src/archive/private-reader.ts';
import { QedError } from '../../src/base/errors.ts';
import { backoffMs } from '../../src/base/retry.ts';
import { sleep } from '../../src/base/sleep.ts';
import { decodeUtf8, encodeUtf8, equalBytes } from '../../src/crypto/encoding.ts';
import { formatLine, parseLine } from '../../src/gossip/snapshots.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { corruptReplica } from '../../src/replay/audit-replica-storage.ts';
import { headOf, type SignedHead } from '../../src/replay/log-source.ts';
import { implicatesLog, type Rule, type Violation } from '../../src/replay/public-rules.ts';
import { openTree } from '../../src/replay/tile-reader.ts';
import { type Files } from '../../src/storage/archive-files.ts';
import { inconsistent, splitView } from '../../src/verify/evidence/evidence.ts';
import { BACKLOG_MS } from '../runtime/alerts/conditions.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { type Readiness } from '../runtime/readiness.ts';
import { forkAlert } from '../runtime/snapshots/fork-alert.ts';
import { type HeadTracker } from '../runtime/snapshots/head-tracker.ts';
import { type Checks } from './checks.ts';
import { isAccessDenied, READ_KEY_HINT, type Pass, type Replayer } from './pass.ts';

export interface AuditOptions extends WatchContext, Pick<Pass, 'signal'> {
  readonly tracker: Pick<HeadTracker, 'head' | 'offer' | 'pending' | 'knownSize'>;
  readonly replayer: Replayer;
  readonly files: Files;
  readonly readers: PrivateReaders;
}

const SUBJECTS: Partial<Record<Rule, string>> = {
  time: 'hyper tree',
  'hyper-digest': 'hyper tree',
  link: 'label index',
  'index-digest': 'label index',
};
/** Lag that raises an alert, after the initial catch-up. */
const LAG_MS = 60_000;

export class Audit {
  /** The newest snapshot that is replayed completely. */
  head: SignedSnapshot | undefined;
  /** The invalid batch, after which nothing can be verified. */
  stopped: { readonly version: number; readonly why: string } | undefined;
  private readonly options: AuditOptions;
  /** The size that was signed when the replay last fell behind. */
  private goal: { readonly size: number; readonly since: number } | undefined;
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

  /** Submits a snapshot whose signature was verified. */
  offer(signed: SignedSnapshot): void {
    if (!this.compare(headOf(signed))) this.options.tracker.offer(signed);
  }

  /** Submits a bare checkpoint, which the tracker cannot prove. */
  observe(checkpoint: SignedHead): void {
    const { log, raise } = this.options;
    if (checkpoint.size === 0 || checkpoint.size > this.size || this.compare(checkpoint)) return;
    const message = `${log.name} signed a history at version ${checkpoint.size - 1} that differs from the replica`;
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
    const invalid = this.matches(head) ? undefined : await this.runPass(head).catch(explainDenial);
    if (!invalid) {
      this.head = target;
      return true;
    }
    if (!implicatesLog(invalid)) throw invalid.error;
    this.stop(invalid);
    await store.write([{ type: 'put', key, value: encodeUtf8(formatLine(target)) }]);
    return false;
  }

  private async runPass(head: SignedHead): Promise<Violation | undefined> {
    const { log, files, tracker, replayer, primitives } = this.options;
    const treeOf = (checkpoint: SignedHead) => openTree({ files, hash: primitives.hash, checkpoint });
    return replayer.run({
      ...this.options,
      head: { ...head, key: log },
      tree: await treeOf(head),
      newestTree: () => treeOf(tracker.head ? headOf(tracker.head) : head),
      // Otherwise a log could hide false derived labels by withholding their payloads.
      requiresPayloads: true,
    });
  }

  private stop({ rule, version, error, evidence }: Violation): void {
    const { log, raise, conditions } = this.options;
    this.stopped = { version, why: error.message };
    const message = `${log.name} signed an invalid batch: ${error.message}; later entries cannot be verified`;
    const alert = { subject: SUBJECTS[rule] ?? 'log rules', code: error.code, message };
    raise(evidence ? { ...alert, kind: 'tampering', evidence } : { ...alert, kind: 'inconsistent' });
    // Acknowledging the case must not make a stopped auditor healthy.
    if (evidence)
      conditions.set('outage', 'auditor', {
        message: `the replay of ${log.name} stopped at version ${version}`,
      });
  }

  private matches({ size, root }: SignedHead): boolean {
    return size <= this.size && equalBytes(this.options.replayer.replica.rootAt(size), root);
  }

  /** True if the replica confirms the checkpoint, or refutes it with evidence. */
  private compare(other: SignedHead): boolean {
    if (this.matches(other)) return true;
    const known = this.head && headOf(this.head);
    const { size, note } = other;
    if (!known || known.size < size) return false;
    const { log, raise, replayer } = this.options;
    const { rootAt, consistency } = replayer.replica;
    const evidence =
      known.size === size
        ? splitView(log, known.note, note)
        : inconsistent(log, note, known.note, {
            startRoot: rootAt(size),
            hashes: consistency(size, known.size),
          });
    raise(forkAlert(log, evidence, [size - 1]));
    return true;
  }
}

function explainDenial(cause: unknown): never {
  if (!isAccessDenied(cause)) throw cause;
  throw new QedError(cause.code, `${cause.message}. Nothing is cosigned. ${READ_KEY_HINT}`, { cause });
}
