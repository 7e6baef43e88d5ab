// Cross-checks a snapshot store against the log and gossip. Validly signed snapshots are passed on
// for auditing. Unsigned or missing ones are attributed to the store or its publisher; late ones
// count as lag.
//
// A store lists by version, not by arrival, so snapshots can be inserted among those that were
// read, or deleted. The watch therefore lists those again in turn, and compares their digest.
import { repeat } from '../../src/base/sleep.ts';
import { contradict, Recent } from '../../src/protocol/snapshot-conflicts.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { checkSignedSnapshot } from '../../src/protocol/proofs/verify.ts';
import { concat, encodeUtf8, equalBytes } from '../../src/crypto/encoding.ts';
import { QedError, type ErrorCode } from '../../src/base/errors.ts';
import { formatLine, parseLine } from '../../src/gossip/snapshots.ts';
import { type SnapshotSource } from '../runtime/log/snapshot-source.ts';
import { POLL_OVERDUE_MS, type Readiness } from '../runtime/readiness.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { type Journal } from '../runtime/snapshots/journal.ts';
import { originOf, requireOrigin } from '../runtime/snapshots/signatures.ts';

export interface StoreTiming {
  readonly everyMs: number;
  /** How long after gossip a snapshot must be in the store. */
  readonly graceMs: number;
  readonly outageMs: number;
}

const storeTiming: StoreTiming = { everyMs: 2_000, graceMs: 30_000, outageMs: 30_000 };

export interface StoreWatchOptions extends WatchContext {
  readonly url: string;
  readonly readiness: Readiness;
  readonly store: Pick<SnapshotSource, 'published'>;
  /** Snapshots that the store must have, including those that an earlier run has seen. */
  readonly journal?: Pick<Journal, 'from' | 'head'>;
  /** Called with snapshots that the log has signed. */
  readonly onSigned: (signed: SignedSnapshot) => void;
  /** Whether `onSigned` can take another page. Otherwise reading waits, so nothing is dropped. */
  readonly hasRoom: () => boolean;
  /** Further requests to the store in each poll. Their failures are reported like the others. */
  readonly afterPoll?: () => Promise<void>;
  readonly timing?: Partial<StoreTiming>;
}

export interface StoreWatch {
  readonly expect: (state: State) => void;
  readonly stats: () => StoreStats;
  readonly close: () => Promise<void>;
}

const PAGE = 256;
const PAGES_AT_ONCE = 8;
const REQUEST_TIMEOUT_MS = 5_000;
const KNOWN_MAX = 4_096;
/** The number of polls after which one range is listed again. */
const RELIST_POLLS = 5;

/** The versions up to the next range, and the snapshots that were read in them. */
interface Range {
  readonly from: number;
  /** The lowest version that was read. */
  first?: number;
  count: number;
  /** Covers every field, because a store can alter a snapshot and keep its version and root. */
  digest: Uint8Array;
}

const rangeFrom = (from: number): Range => ({ from, count: 0, digest: new Uint8Array(0) });

type State = Pick<SignedSnapshot, 'snapshot'>;

export interface StoreStats {
  readonly url: string;
  /** Snapshots read from the store since startup. */
  readonly read: number;
  /** The newest version that the store has served, or -1. */
  readonly versionLast: number;
  /** Snapshots found missing since startup, although the store had newer ones. */
  readonly missing: number;
}

export function watchStore(options: StoreWatchOptions): StoreWatch {
  const { url, store, journal, log, primitives, conditions, now } = options;
  const timing = { ...storeTiming, ...options.timing };
  const subject = `store ${url}`;
  const check = options.readiness.declare(
    subject,
    timing.everyMs + Math.max(timing.outageMs, POLL_OVERDUE_MS),
  );
  const gossiped = new Recent<State & { readonly at: number }>(KNOWN_MAX);
  /** Expected snapshots that the store has skipped. Separate, so that a backfill evicts none. */
  const skipped = new Recent<State & { readonly at: number }>(KNOWN_MAX);
  /** Snapshots recently read from the store. */
  const served = new Recent<State>(KNOWN_MAX);
  let versionFirst: number | undefined;
  let versionLast = -1;
  /** Each range is smaller than a page, so that one request reveals an insertion. */
  const ranges: Range[] = [rangeFrom(0)];
  let relisted = 0;
  let polls = 0;
  let read = 0;
  let missing = 0;

  function extend(range: Range, signed: SignedSnapshot): Range {
    range.first ??= signed.snapshot.version;
    range.count += 1;
    range.digest = primitives.hash.digest(concat(range.digest, encodeUtf8(formatLine(signed))));
    return range;
  }

  function reportInconsistency(code: ErrorCode, message: string, about = subject): void {
    options.raise({ kind: 'inconsistent', subject: about, code, message });
  }

  /** Reports a snapshot that the log has not signed. */
  function verify(signed: SignedSnapshot): boolean {
    const { version } = signed.snapshot;
    try {
      checkSignedSnapshot(signed, { log }, primitives);
      return true;
    } catch (error) {
      if (!(error instanceof QedError) || error.kind !== 'verification') throw error;
      const message = `${url} returned a snapshot for version ${version} that ${log.name} has not signed: ${error.message}`;
      reportInconsistency(error.code, message, `${subject} version ${version}`);
      return false;
    }
  }

  function take(signed: SignedSnapshot): void {
    const { snapshot } = signed;
    const { version } = snapshot;
    versionFirst ??= version;
    versionLast = Math.max(versionLast, version);
    if (!served.has(version)) served.set(version, { snapshot });
    read += 1;
    if (verify(signed)) options.onSigned(signed);
  }

  /** Records a snapshot received over gossip. */
  function expect({ snapshot }: State): void {
    const { version } = snapshot;
    if (gossiped.has(version) || skipped.has(version)) return;
    const isSkipped = version <= versionLast && version > versionFirst! && !served.has(version);
    (isSkipped ? skipped : gossiped).set(version, { snapshot, at: now() });
  }

  /** Expects the journal's snapshots that are absent from the versions that were just read. */
  async function expectJournaled(from: number): Promise<void> {
    if (journal === undefined || from > versionLast) return;
    for await (const { version, line } of journal.from(Math.max(from, versionFirst!), KNOWN_MAX)) {
      if (version > versionLast) break;
      if (!served.has(version)) expect(parseLine(line));
    }
  }

  function append(signed: SignedSnapshot): void {
    if (ranges.at(-1)!.count >= PAGE - 1) ranges.push(rangeFrom(versionLast + 1));
    take(signed);
    extend(ranges.at(-1)!, signed);
  }

  /** Returns false if reading has to wait. */
  async function readNew(signal: AbortSignal): Promise<boolean> {
    for (let pages = 0; pages < PAGES_AT_ONCE && !signal.aborted; pages++) {
      const from = versionLast + 1;
      const page = await store.published(from, PAGE, REQUEST_TIMEOUT_MS);
      if (!options.hasRoom()) return false;
      if (from === 0 && page[0] && page.every((one) => originOf(one) !== log.name))
        requireOrigin('the store', originOf(page[0]), log.name);
      page.forEach(append);
      await expectJournaled(from);
      if (page.length < PAGE) break;
    }
    return true;
  }

  /** A store may prune its oldest snapshots, but no others. */
  async function checkDeleted(range: Range, end: number, found: readonly State[]): Promise<void> {
    const [oldest] = await store.published(0, 1, REQUEST_TIMEOUT_MS);
    const kept = oldest?.snapshot.version ?? Infinity;
    const from = Math.max(kept, range.from);
    const listed = new Set(found.map(({ snapshot }) => snapshot.version));
    const isDeleted =
      (kept <= (range.first ?? -1) && found.length < range.count) ||
      [...served.keys()].some((version) => version >= from && version < end && !listed.has(version));
    const message = `${url} has deleted snapshots that it listed between versions ${from} and ${end - 1}`;
    if (isDeleted) reportInconsistency('snapshot-mismatch', message);
  }

  async function relistRange(): Promise<void> {
    const range = ranges[relisted]!;
    const end = ranges[relisted + 1]?.from ?? versionLast + 1;
    const page = await store.published(range.from, PAGE, REQUEST_TIMEOUT_MS);
    if (!options.hasRoom()) return;
    const found = page.filter(({ snapshot }) => snapshot.version < end);
    const listed = found.slice(0, PAGE - 1).reduce(extend, rangeFrom(range.from));
    if (found.length !== range.count || !equalBytes(listed.digest, range.digest)) {
      for (const signed of found) {
        const known = served.get(signed.snapshot.version);
        if (known === undefined || contradict(known, signed)) take(signed);
        else verify(signed);
      }
      if (found.length < PAGE) await checkDeleted(range, end, found);
    }
    ranges[relisted] = listed;
    // A full page may not have reached the end of the range.
    const rest = found[PAGE - 1]?.snapshot.version ?? range.from;
    if (rest > range.from) ranges.splice(relisted + 1, 0, rangeFrom(rest));
    relisted = (relisted + 1) % ranges.length;
  }

  /** Checks that the store has every gossiped snapshot older than the grace period. */
  async function compareGossiped(): Promise<void> {
    let isBehind = false;
    for (const expected of [skipped, gossiped]) {
      for (const [version, { snapshot, at }] of [...expected]) {
        if (now() - at < timing.graceMs) break;
        isBehind ||= version > versionLast;
        if (version > versionLast) continue;
        // A store may start later than the log or prune old snapshots.
        if (version >= versionFirst!) await compare({ snapshot });
        expected.delete(version);
      }
    }
    const seconds = Math.round(timing.graceMs / 1000);
    const message = `${url} is behind: it ends at version ${versionLast} and lacks a snapshot gossiped ${seconds} s ago`;
    conditions.set('lag', subject, isBehind ? { message } : undefined);
  }

  async function compare(signed: State): Promise<void> {
    const { version } = signed.snapshot;
    const known = served.get(version) ?? (await fetchLate(version));
    if (known === undefined) {
      missing += 1;
      const message = `${url} lacks the snapshot of version ${version}, but has newer ones (${missing} missing in total)`;
      reportInconsistency('snapshot-mismatch', message);
    } else if (contradict(known, signed)) {
      // If the log has signed both, the audit finds the contradiction and keeps it as evidence.
      const message = `${url} and gossip have different snapshots for version ${version}`;
      reportInconsistency('snapshot-mismatch', message, `${subject} version ${version}`);
    }
  }

  /** A publisher that has missed a snapshot delivers it after newer ones. */
  async function fetchLate(version: number): Promise<State | undefined> {
    const [signed] = await store.published(version, 1, REQUEST_TIMEOUT_MS);
    if (signed?.snapshot.version !== version) return undefined;
    take(signed);
    return signed;
  }

  if (journal?.head) expect(journal.head);
  const close = repeat(timing.everyMs, async (signal) => {
    try {
      const isRead = await readNew(signal);
      if (isRead) {
        await compareGossiped();
        // Counted only on success, so that a failing request is repeated and raises the outage.
        if (polls % RELIST_POLLS === RELIST_POLLS - 1) await relistRange();
        polls += 1;
      }
      await options.afterPoll?.();
      if (isRead) check.pass();
      conditions.set('outage', subject);
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof QedError)) throw error;
      const { code, message } = error;
      if (error.kind === 'verification')
        reportInconsistency(code, `${url} returned an invalid snapshot list: ${message}`);
      else {
        const silent = { code, message: `${url} is unavailable: ${message}` };
        conditions.set('outage', subject, silent, code === 'trust-outdated' ? 0 : timing.outageMs);
      }
    }
  });

  return {
    expect,
    stats: (): StoreStats => ({ url, read, versionLast, missing }),
    close,
  };
}
