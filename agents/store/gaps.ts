// Tracks the published snapshots that a store has never listed, although it has later ones.
//
// An honest store can lack such a snapshot. A leader that crashes may have sent its last snapshots
// to gossip, but not to its followers, where a publisher that was stopped looks for them. So a
// missing snapshot accuses nobody. It is a gap until the store lists it, unless it is excused:
//
//   No reachable node lists the snapshot, so no publisher can deliver it, and it is proven
//   consistent with a later snapshot of the store, which therefore commits to the same events.
//
// An excuse is examined again from time to time, because a node that lists the snapshot may return.
import { QedError } from '../../src/core/base/errors.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { type NodeList, type NodeLists } from '../runtime/log/node-lists.ts';
import { type Standing } from '../runtime/snapshots/head-tracker.ts';

export interface GapSources {
  readonly nodeLists: NodeLists;
  /** Tries to prove that a snapshot belongs to the verified history. */
  readonly standingOf: (signed: SignedSnapshot) => Promise<Standing>;
}

export interface GapsOptions extends GapSources {
  /**
   * Asks the store for its first signed snapshot from this one on. Undefined if the store has none,
   * or cannot be read now.
   */
  readonly lookUp: (absent: SignedSnapshot) => Promise<SignedSnapshot | 'thinned' | undefined>;
  readonly now: () => number;
}

export interface Gap {
  readonly version: number;
  /** Why the snapshot is not excused, as a clause that follows "which". */
  readonly why: string;
}

/** The first version that a node lists from the absent one on. Undefined if it has not told. */
interface Listing {
  readonly url: string;
  readonly next: number | undefined;
}

interface Absent {
  readonly signed: SignedSnapshot;
  /** Undefined while the snapshot is excused. */
  why: string | undefined;
  dueAt: number;
  /** True once a fork was reported. Another proof would open the case again. */
  isForked: boolean;
}

const ABSENT_MAX = 4_096;
/** Each examination costs one request to the store, and one to every node. */
const EXAMINED_MAX = 8;
const EXCUSE_MS = 300_000;
const LIST_TIMEOUT_MS = 2_000;
const UNPROVEN = 'is not proven consistent with a later one of the store';

export class Gaps {
  readonly #options: GapsOptions;
  readonly #absent = new Map<number, Absent>();

  constructor(options: GapsOptions) {
    this.#options = options;
  }

  /** Records a gap. Returns false if too many are open, so that the caller must try again. */
  add(signed: SignedSnapshot): boolean {
    const { version } = signed.snapshot;
    if (this.#absent.has(version)) return true;
    if (this.#absent.size >= ABSENT_MAX) {
      const excused = [...this.#absent].find(([, { why }]) => why === undefined);
      if (!excused) return false;
      this.#absent.delete(excused[0]);
    }
    this.#absent.set(version, { signed, why: 'was published', dueAt: 0, isForked: false });
    return true;
  }

  /** Must be called when the store lists a version. Returns the snapshot that was missing there. */
  fill(version: number): SignedSnapshot | undefined {
    const absent = this.#absent.get(version);
    this.#absent.delete(version);
    return absent?.signed;
  }

  open(): readonly Gap[] {
    return [...this.#absent].flatMap(([version, { why }]) => (why === undefined ? [] : { version, why }));
  }

  /** Examines the snapshots that have waited longest. Rejects if the store does not respond. */
  async examine(signal: AbortSignal): Promise<void> {
    const { lookUp, nodeLists, now } = this.#options;
    const due = [...this.#absent.values()]
      .filter(({ dueAt }) => dueAt <= now())
      .sort((a, b) => a.dueAt - b.dueAt)
      .slice(0, EXAMINED_MAX);
    if (due.length === 0) return;
    const nodes = await nodeLists();
    // The requests run concurrently, because a node that is down takes the whole timeout.
    const listings = await Promise.all(
      due.map(({ signed }) => Promise.all(nodes.map((node) => listingOf(node, signed.snapshot.version)))),
    );
    for (const [at, absent] of due.entries()) {
      if (signal.aborted) return;
      const { version } = absent.signed.snapshot;
      const later = await lookUp(absent.signed);
      if (later === 'thinned') this.#absent.delete(version);
      if (later === 'thinned' || !this.#absent.has(version)) continue;
      const objection = objectionOf(version, listings[at]!);
      absent.why = objection ?? ((await this.#isCovered(absent, later)) ? undefined : UNPROVEN);
      absent.dueAt = now() + (absent.why === undefined ? EXCUSE_MS : 0);
    }
  }

  /** True if the absent snapshot and a later one of the store are proven to be of one history. */
  async #isCovered(absent: Absent, later: SignedSnapshot | undefined): Promise<boolean> {
    if (later === undefined || absent.isForked) return false;
    const standings = [await this.#options.standingOf(absent.signed), await this.#options.standingOf(later)];
    absent.isForked = standings.includes('forked');
    return standings.every((standing) => standing === 'proven');
  }
}

/** Why the lists of the nodes do not excuse an absent version. Undefined if they do. */
function objectionOf(version: number, listings: readonly Listing[]): string | undefined {
  const holder = listings.find(({ next }) => next === version);
  if (holder) return `${holder.url} lists`;
  // A node that is down, or whose list ends earlier, is no evidence that the snapshot is gone.
  return listings.some(({ next }) => next !== undefined) ? undefined : 'the nodes could not be asked about';
}

async function listingOf({ url, published }: NodeList, version: number): Promise<Listing> {
  try {
    const [next] = await published(version, 1, LIST_TIMEOUT_MS);
    return { url, next: next?.snapshot.version };
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    return { url, next: undefined };
  }
}
