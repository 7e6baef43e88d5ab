// The record of how one call has read the log. `conclude` derives from it what the verdict relies
// on, so no check has to remember that.
//
// A chain is found through the log's index, and a log with its signing key can leave an event out
// of the index. So every read of a chain is recorded, by `chainPage`, and makes the verdict rely on
// the index. Only a scan lifts that reliance, if it has read every version that could change the
// answer.
import { KIND } from '../protocol/entry-kinds.ts';
import { type ChainSelector } from '../protocol/proofs/chain-query.ts';
import { type IndexClaim } from './index-reliance.ts';

/** Inclusive versions. The range is empty if `from` exceeds `to`. */
interface Versions {
  readonly from: number;
  readonly to: number;
}

/** What a result claims, which decides how much a scan must have read. */
export interface Claim {
  /** The versions in which no match is missing. Undefined if the result does not claim that. */
  readonly complete: Versions | undefined;
  /** True if a label rule that the reader does not know could change the result. */
  readonly usesRules: boolean;
  /** The last version of the snapshot. A rule or a hold at any version up to it can matter. */
  readonly last: number;
}

/** The claim that some events are in the snapshot of version `last`, whatever else it has. */
export function authenticIn(last: number): Claim {
  return { complete: undefined, usesRules: false, last };
}

export class ProofRecord {
  /** The kinds of events whose chains were read. */
  readonly #chainKinds = new Set<number>();
  /** The versions that a scan has read, and cross-checked against the chains of rules and holds. */
  #scanned: readonly Versions[] = [];
  /** The versions in which a scan has missed no match: `#scanned`, and those outside its period. */
  #covered: readonly Versions[] | undefined;
  #hasCheckedHolds = false;

  readChain({ kind = KIND.client }: ChainSelector): void {
    this.#chainKinds.add(kind);
  }

  /** Records that expired payloads were checked against the holds and extensions in the index. */
  checkHolds(): void {
    this.#hasCheckedHolds = true;
  }

  /** Records that these versions were read, and that their rules and holds are in the index. */
  scan(versions: Versions): void {
    this.#scanned = withVersions(this.#scanned, versions);
    this.excludeByTime(versions);
  }

  /** Records that the log times of these versions are proven to rule out a match. */
  excludeByTime(versions: Versions): void {
    this.#covered = withVersions(this.#covered ?? [], versions);
  }

  /** Withdraws the scan, for a result that chains alone must prove, such as a saved label query. */
  discardScan(): void {
    this.#scanned = [];
    this.#covered = undefined;
  }

  get hasCheckedHolds(): boolean {
    return this.#hasCheckedHolds;
  }

  /** True if a scan has missed no match in these versions. */
  isCovered(versions: Versions): boolean {
    return this.#covered !== undefined && includes(this.#covered, versions);
  }

  /** True if a scan has read every version up to `last`. */
  isScannedTo(last: number): boolean {
    return includes(this.#scanned, { from: 0, to: last });
  }

  /**
   * The part of a result that is false if the index is wrong. Without a claim, any chain counts.
   * `hasExpired` is true if the result accepts that a payload has expired.
   */
  reliance(claim: Claim | undefined, hasExpired: boolean): IndexClaim | undefined {
    if (!claim) return this.#chainKinds.size > 0 ? 'completeness' : undefined;
    if (claim.complete && !this.isCovered(claim.complete)) return 'completeness';
    if (this.isScannedTo(claim.last)) return undefined;
    if (claim.usesRules && this.#chainKinds.has(KIND.rules)) return 'completeness';
    return hasExpired && this.#hasCheckedHolds ? 'the absence of a legal hold or extension' : undefined;
  }
}

/** Adds versions to a list of ranges that neither overlap nor touch. */
function withVersions(ranges: readonly Versions[], added: Versions): readonly Versions[] {
  if (added.from > added.to) return ranges;
  const touches = ({ from, to }: Versions) => from <= added.to + 1 && added.from <= to + 1;
  const joined = [added, ...ranges.filter(touches)];
  return [
    ...ranges.filter((range) => !touches(range)),
    { from: Math.min(...joined.map(({ from }) => from)), to: Math.max(...joined.map(({ to }) => to)) },
  ];
}

function includes(ranges: readonly Versions[], { from, to }: Versions): boolean {
  return from > to || ranges.some((range) => range.from <= from && to <= range.to);
}
