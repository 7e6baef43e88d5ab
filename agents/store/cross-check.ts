// Cross-checks a snapshot store against the log and gossip. Validly signed snapshots are passed on
// for auditing. Unsigned or deleted ones are attributed to the store. Late ones count as lag, and
// so do those that the store has never listed, unless they are excused (gaps.ts).
//
// The watch resumes where an earlier run stopped. While it is far behind, it reads the store's
// newest snapshots first, so that they do not wait for the old ones.
import { repeat } from '../../src/core/base/sleep.ts';
import { contradict, Recent } from '../../src/core/protocol/snapshot-conflicts.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { QedError, type ErrorCode } from '../../src/core/base/errors.ts';
import { parseLine } from '../../src/server/gossip/snapshots.ts';
import { type Store } from '../../src/server/storage/store.ts';
import { POLL_OVERDUE_MS, type Readiness } from '../runtime/readiness.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { type Journal } from '../runtime/snapshots/journal.ts';
import { Gaps, type GapSources } from './gaps.ts';
import { openInventory, type Inventory } from './inventory.ts';
import { PAGE, StoreReader, type StoreReaderOptions } from './reader.ts';

export interface StoreTiming {
  readonly everyMs: number;
  /** How long after gossip a snapshot must be in the store. */
  readonly graceMs: number;
  readonly outageMs: number;
}

const storeTiming: StoreTiming = { everyMs: 2_000, graceMs: 30_000, outageMs: 30_000 };

export interface StoreWatchOptions extends WatchContext, StoreReaderOptions, GapSources {
  readonly inventory: Inventory;
  readonly readiness: Readiness;
  /** The largest size that the log is known to have signed. */
  readonly logSize: () => number;
  /** Snapshots that the store must have, including those that an earlier run has seen. */
  readonly journal?: Pick<Journal, 'from' | 'head'>;
  /** Further requests to the store in each poll. Their failures are reported like the others. */
  readonly afterPoll?: () => Promise<void>;
  readonly timing?: Partial<StoreTiming>;
}

export interface StoreWatch {
  /** Records a published snapshot that the store must receive. */
  readonly expect: (signed: SignedSnapshot) => void;
  readonly stats: () => StoreStats;
  readonly close: () => Promise<void>;
}

export interface StoreCheck extends Omit<StoreWatch, 'close'> {
  /** Reads the store once, and updates the alerts. Calls must not overlap. */
  readonly poll: (signal: AbortSignal) => Promise<void>;
}

const PAGES_AT_ONCE = 8;
/** Maximum requests for single snapshots in one poll. */
const LOOKUPS_MAX = 64;
const KNOWN_MAX = 4_096;
/** The number of polls after which one page is listed again. */
const RELIST_POLLS = 5;

type State = Pick<SignedSnapshot, 'snapshot'>;

interface Expected {
  readonly signed: SignedSnapshot;
  readonly at: number;
}

export interface StoreStats {
  readonly url: string;
  /** New signed snapshots read from the store since startup. */
  readonly read: number;
  /** The version up to which the store has been read, or -1. */
  readonly versionLast: number;
  /** The number of open gaps: snapshots that the store lacks without an excuse. */
  readonly missing: number;
}

/** Opens what an agent remembers of each store. */
export function openInventories(
  { state, log, primitives }: Pick<WatchContext, 'log' | 'primitives'> & { readonly state: Store },
  urls: readonly string[],
): Promise<readonly Pick<StoreWatchOptions, 'url' | 'inventory'>[]> {
  return Promise.all(
    [...new Set(urls)].map(async (url) => {
      const name = primitives.hash.digest(encodeUtf8(`${log.name} ${url}`));
      return { url, inventory: await openInventory(state, name) };
    }),
  );
}

export function watchStore(options: StoreWatchOptions): StoreWatch {
  const { poll, ...check } = createStoreCheck(options);
  return { ...check, close: repeat(options.timing?.everyMs ?? storeTiming.everyMs, poll) };
}

export function createStoreCheck(options: StoreWatchOptions): StoreCheck {
  const { url, inventory, journal, conditions, now } = options;
  const { cursors } = inventory;
  const timing = { ...storeTiming, ...options.timing };
  const subject = `store ${url}`;
  const check = options.readiness.declare(
    subject,
    timing.everyMs + Math.max(timing.outageMs, POLL_OVERDUE_MS),
  );
  const gossiped = new Recent<Expected>(KNOWN_MAX);
  /** Expected snapshots that the store has skipped. Separate, so that a backfill evicts none. */
  const skipped = new Recent<Expected>(KNOWN_MAX);
  /** Snapshots recently read from the store. */
  const served = new Recent<State>(KNOWN_MAX);
  /** True while more than a page of the store is unread. */
  let hasBacklog = false;
  let pollsUntilRelist = 0;
  let read = 0;
  const gaps = new Gaps({ ...options, lookUp });
  const reader = new StoreReader(
    {
      ...options,
      onSigned(list, isBacklog) {
        read += list.length;
        for (const { snapshot } of list) {
          if (!served.has(snapshot.version)) served.set(snapshot.version, { snapshot });
          const awaited = gaps.fill(snapshot.version);
          if (awaited) requireSame({ snapshot }, awaited);
        }
        return options.onSigned(list, isBacklog);
      },
    },
    inventory,
  );
  const versionFirst = (): number => inventory.list(0, 1)[0]?.version ?? Infinity;
  const versionNewest = (): number => inventory.before(Infinity)?.version ?? -1;
  // The last snapshot is read again, which at once exposes a replaced or rolled-back store.
  cursors.readTo = inventory.before(cursors.readTo)?.version ?? 0;
  /** The journal is compared with the store below this version. Each run compares all of it. */
  let journalFrom = 0;

  function reportInconsistency(code: ErrorCode, message: string, about = subject): void {
    options.raise({ kind: 'inconsistent', subject: about, code, message });
  }

  function requireSame(stored: State, published: State): void {
    if (!contradict(stored, published)) return;
    const { version } = stored.snapshot;
    // If the log has signed both, the audit finds the contradiction and keeps it as evidence.
    const message = `${url} and gossip have different snapshots for version ${version}`;
    reportInconsistency('snapshot-mismatch', message, `${subject} version ${version}`);
  }

  function expect(signed: SignedSnapshot): void {
    const { version } = signed.snapshot;
    if (gossiped.has(version) || skipped.has(version)) return;
    const isSkipped = version < cursors.readTo && !served.has(version);
    (isSkipped ? skipped : gossiped).set(version, { signed, at: now() });
  }

  /** Expects the next of the journal's snapshots that the store has not listed. */
  async function expectJournaled(): Promise<void> {
    if (journal === undefined || hasBacklog || journalFrom >= cursors.readTo || versionNewest() < 0) return;
    let listed = new Set<number>();
    let listedTo = 0;
    for await (const { version, line } of journal.from(Math.max(journalFrom, versionFirst()), KNOWN_MAX)) {
      if (version >= cursors.readTo || skipped.size >= KNOWN_MAX) break;
      if (version >= listedTo) {
        listed = new Set(inventory.list(version, PAGE).map((item) => item.version));
        listedTo = Math.max(...listed) + 1;
      }
      journalFrom = version + 1;
      if (listed.has(version)) continue;
      const signed = parseLine(line);
      if (!reader.isThinned(signed.snapshot) && !reader.recheckDeleted(signed.snapshot)) expect(signed);
    }
  }

  /** Reads the first unread page. Returns false if reading has to wait. */
  async function readNext(): Promise<boolean> {
    const page = await reader.read(cursors.readTo);
    if (!page) return false;
    hasBacklog = page.to <= Number.MAX_SAFE_INTEGER;
    cursors.readTo = hasBacklog ? page.to : versionNewest() + 1;
    return true;
  }

  /** Reads the end of the store, ahead of the backlog. Returns false if reading has to wait. */
  async function readNewest(): Promise<boolean> {
    return (await reader.read(Math.max(versionNewest() + 1, options.logSize() - PAGE / 2))) !== undefined;
  }

  /** Relists a page if that is due, and reads on in the backlog. */
  async function readOlder(signal: AbortSignal): Promise<void> {
    const mayRead = (pages: number): boolean => pages < PAGES_AT_ONCE && !signal.aborted && options.hasRoom();
    pollsUntilRelist -= 1;
    // Reset only on success, so that a failing request is repeated and raises the outage.
    for (let pages = 0; pollsUntilRelist <= 0 && mayRead(pages); pages++)
      if (!(await reader.relist())) pollsUntilRelist = RELIST_POLLS;
    for (let pages = 0; mayRead(pages); pages++) if (!hasBacklog || !(await readNext())) break;
  }

  /** Checks that the store has every gossiped snapshot older than the grace period. */
  async function compareGossiped(): Promise<void> {
    const first = versionFirst();
    const versionLast = versionNewest();
    let isBehind = false;
    let lookups = 0;
    for (const expected of [skipped, gossiped]) {
      for (const [version, { signed, at }] of [...expected]) {
        if (now() - at < timing.graceMs) break;
        isBehind ||= version > versionLast && !hasBacklog;
        if (version > versionLast) continue;
        // A store may start later than the log.
        const isDue = version >= first;
        if (isDue && !served.has(version) && ++lookups > LOOKUPS_MAX) continue;
        if (!isDue || (await compare(signed))) expected.delete(version);
      }
    }
    const seconds = Math.round(timing.graceMs / 1000);
    const message = `${url} is behind: it ends at version ${versionLast} and lacks a snapshot gossiped ${seconds} s ago`;
    conditions.set('lag', subject, isBehind ? { message } : undefined);
  }

  /** Returns false if the comparison has to wait. */
  async function compare(signed: SignedSnapshot): Promise<boolean> {
    const { version } = signed.snapshot;
    let known = served.get(version);
    if (known === undefined) {
      // Only the rest of the store can show whether the snapshot was thinned.
      if (hasBacklog) return false;
      // A publisher that has missed a snapshot delivers it after newer ones.
      const page = await reader.read(version, 1);
      if (!page) return false;
      known = page.snapshots.find(({ snapshot }) => snapshot.version === version);
    }
    if (known === undefined)
      return reader.isThinned(signed.snapshot) || reader.recheckDeleted(signed.snapshot) || gaps.add(signed);
    requireSame(known, signed);
    return true;
  }

  async function lookUp({ snapshot }: SignedSnapshot): Promise<SignedSnapshot | 'thinned' | undefined> {
    const page = await reader.read(snapshot.version, 1);
    return reader.isThinned(snapshot) ? 'thinned' : page?.firstSigned;
  }

  /** Returns true if the store has no gap. */
  async function watchGaps(signal: AbortSignal): Promise<boolean> {
    if (!hasBacklog) await gaps.examine(signal);
    const open = gaps.open();
    const [first] = open;
    const message =
      first &&
      `${url} has a gap: it lacks the snapshot of version ${first.version}, which ${first.why} (${open.length} missing in total); check that its publisher runs, and reaches every node`;
    conditions.set('lag', `${subject} gap`, message === undefined ? undefined : { message });
    return first === undefined;
  }

  async function poll(signal: AbortSignal): Promise<void> {
    try {
      const isRead = await (hasBacklog ? readNewest() : readNext());
      if (isRead) {
        await expectJournaled();
        await compareGossiped();
        await readOlder(signal);
      }
      const isComplete = isRead && (await watchGaps(signal));
      await options.afterPoll?.();
      // A gap that lasts makes the check overdue, because the store may be discarding snapshots.
      if (isComplete) check.pass();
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
    } finally {
      await reader.save();
    }
  }

  if (journal?.head) expect(journal.head);
  return {
    expect,
    stats: (): StoreStats => ({ url, read, versionLast: cursors.readTo - 1, missing: gaps.open().length }),
    poll,
  };
}
