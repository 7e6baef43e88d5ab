// Applies erasures and legal holds to the payload segments, and tracks whether the replicated log
// may still contain a payload that was erased or has expired.
//
//   'b' 'l' → u64 purge generation: set while the replicated log needs purging
import { readU64 } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';
import { HEADER_EXPIRES_AT } from '../../core/protocol/header.ts';
import { type LogView } from '../../core/protocol/system-events/index.ts';
import { type ExpiringEvent } from '../../core/protocol/system-events/retention.ts';
import { blindAll } from '../../core/protocol/tenant.ts';
import { type Holds, type NewPayload, type StoredPayload } from '../storage/segments/types.ts';
import { type BlockLimits, type RawBlocks } from '../storage/cold/payload-loader.ts';
import { type Effect } from './applied-records.ts';
import { type VersionRange } from '../storage/sealed/object.ts';
import { type Balloon } from './balloon.ts';
import { type AppendRequest } from './request.ts';
import { ExpiryJudge, hasSuspension, tenantIdIn } from './retention.ts';
import { type TenantOf } from '../../core/protocol/tenant-cache.ts';
import { type Segments } from '../storage/segments/open.ts';
import { type EvictedExpiry } from '../storage/column-cache/column-files.ts';
import { del, putNumber, readNumber } from '../storage/store.ts';

/** The payloads of client events. Reads verify none, but reject those that were found edited. */
export interface PayloadReader {
  readonly has: (version: number) => boolean;
  /** Returns one item per version, undefined if it is absent. Stops after reaching `bytesMax`. */
  readonly read: (versions: readonly number[], bytesMax?: number) => Promise<(StoredPayload | undefined)[]>;
  /** Blocks as stored. One may have an erased payload: check `erasedBy` before disclosing it. */
  readonly blocks: (versions: readonly number[], limits: BlockLimits) => Promise<RawBlocks>;
  /** Returns about `bytesMax` of the payloads in [from, to). The next page starts at `next`. */
  readonly page: (
    from: number,
    to: number,
    bytesMax: number,
  ) => Promise<{ rows: StoredPayload[]; next: number }>;
  /** The versions for which `read` would find nothing. It reads no payload. */
  readonly lacking: (versions: readonly number[]) => Promise<number[]>;
  /** False only if no stored payload of the segment with this first version expires by `time`. */
  readonly mayExpireBy: (first: number, time: number) => Promise<boolean>;
  /** The version of the erasure. From the moment it is applied, no read returns the payload. */
  readonly erasedBy: (version: number) => number | undefined;
  /** The versions of a range that are quarantined until their repair, ascending. */
  readonly edited: (range: VersionRange) => number[];
  /** Up to `limit` missing versions from `from` on that are not evicted, ascending. */
  readonly missing: (from: number, limit: number) => Promise<number[]>;
}

/**
 * Brings this node's copies in line with what consensus has decided. It cannot erase a payload, or
 * bring an erased one back. For src/server/runtime/maintenance, and for imports.
 */
export interface PayloadMaintenance {
  /** Stores payloads that the caller has verified. Skips those that are stored or erased. */
  readonly add: (rows: readonly NewPayload[]) => void;
  /** Lists absent payloads as missing, until they are added or erased. */
  readonly markMissing: (versions: readonly number[]) => void;
  /**
   * Call this before giving up payloads or leaving them out because they expired by the cutoff, or
   * their absence counts as an edit. `expire` does so by itself.
   */
  readonly saveCutoff: (cutoff: number) => void;
  /** Gives up missing payloads that are no longer required. */
  readonly clearMissing: (versions: readonly number[]) => void;
  /** Rewrites the file that has this version. Payloads in its corrupt blocks become missing. */
  readonly discardDamaged: (version: number) => Promise<void>;
  /** Removes edited payloads from the unsealed files. They become missing. */
  readonly discardEdited: (versions: readonly number[]) => Promise<void>;
  /** Removes the payloads that have no entry yet. Only between imports. */
  readonly discardWithoutEntries: () => Promise<void>;
  readonly isExpiryDue: (before: number) => boolean;
  /**
   * Deletes payloads that expired by `before` and are not held, until the signal aborts. In a
   * cluster, `before` must be a replicated cutoff, or a hold may arrive too late.
   */
  readonly expire: (before: number, signal?: AbortSignal) => Promise<void>;
  /** True if the segments or the replicated log still need purging. */
  readonly needsPurge: boolean;
  /** Purges erased payloads from all segments, until the signal aborts. */
  readonly removeErased: (signal?: AbortSignal, onSegment?: () => void) => Promise<void>;
  /** Identifies the purge that the replicated log needs, if any. Read it before purging. */
  readonly purgeGeneration: number | undefined;
  /** Records that purge as done, unless another was requested meanwhile. */
  readonly markPurged: (generation: number) => void;
}

/** Private to src/server/state, so that only applying or importing a logged erasure can erase. */
export interface PayloadStore extends PayloadReader, PayloadMaintenance {
  /** Hides the payloads at once, and requests their purge. `by` is the version of the erasure. */
  readonly erase: (versions: readonly number[], by: number) => void;
  /**
   * Call this for requests that took no effect, with the versions of the original if known. The
   * replicated log is purged only if one of their payloads is gone: a lagging node resubmits its
   * records, so a purge for every duplicate would keep removing the entries that it needs.
   */
  readonly noteDuplicates: (requests: readonly AppendRequest[], original: Effect | undefined) => void;
}

interface PayloadStoreOptions {
  readonly segments: Segments;
  readonly balloon: Pick<Balloon, 'firstVersion' | 'view'>;
  readonly view: () => LogView;
  readonly tenantOf: TenantOf;
  /** Remembers the blocks that were written, of which discarded ones must not count again. */
  readonly verifier: { readonly forgetWritten: () => void };
}

const PURGE_GENERATION_KEY = Uint8Array.of(0x62, 0x6c);
const PAGE_VERSIONS_MAX = 8_192;

export function openPayloadStore(options: PayloadStoreOptions): PayloadStore {
  const { segments, balloon, view, tenantOf, verifier } = options;
  const { writeBuffer, entries, payloads, columns } = segments;
  let purgeGeneration = readNumber(writeBuffer, PURGE_GENERATION_KEY);
  const holdsAt = createHolds(segments, view);

  function requestPurge(): void {
    purgeGeneration = (purgeGeneration ?? 0) + 1;
    writeBuffer.add([putNumber(PURGE_GENERATION_KEY, purgeGeneration)]);
  }

  function isGone(version: number | undefined): boolean {
    if (version === undefined) return false;
    if (payloads.erasedBy(version) !== undefined) return true;
    const hasExpired = () =>
      !payloads.has(version) && readU64(entries.header(version), HEADER_EXPIRES_AT) !== 0;
    // True if in doubt, which costs only a purge.
    return view().policies.size > 0 && (entries.readLocal(version, hasExpired) ?? true);
  }

  function repeatsGone({ eventDigests, events, tenants = [] }: AppendRequest): boolean {
    const digests = blindAll(balloon.view.hash, eventDigests, tenants.map(tenantOf));
    const firstOf = (i: number) =>
      balloon.firstVersion(digests.subarray(i * DIGEST_BYTES, (i + 1) * DIGEST_BYTES));
    return events?.some((event, i) => event && isGone(firstOf(i))) ?? false;
  }

  return {
    add: payloads.add.bind(payloads),
    has: payloads.has.bind(payloads),
    read: payloads.read.bind(payloads),
    blocks: payloads.blocks.bind(payloads),
    lacking: payloads.lacking.bind(payloads),
    mayExpireBy: payloads.mayExpireBy.bind(payloads),
    erasedBy: payloads.erasedBy.bind(payloads),
    missing: payloads.missing.bind(payloads),
    markMissing: payloads.markMissing.bind(payloads),
    discardDamaged: payloads.discardDamaged.bind(payloads),
    edited: (range) => payloads.quarantine.within(range),
    discardEdited: payloads.discardEdited.bind(payloads),
    discardWithoutEntries: () => payloads.discardFrom(entries.size).finally(() => verifier.forgetWritten()),
    saveCutoff: (cutoff) => payloads.savedCutoff.raise(cutoff),
    clearMissing: payloads.clearMissing.bind(payloads),
    erase(versions: readonly number[], by: number) {
      if (versions.length === 0) return;
      payloads.erase(versions, by);
      requestPurge();
    },
    noteDuplicates(requests: readonly AppendRequest[], original: Effect | undefined) {
      const withPayloads = requests.filter(({ events }) => events?.some(Boolean));
      if (withPayloads.length === 0) return;
      const known = original ? versionsFrom(original.versionFirst, original.count) : [];
      if (known.some(isGone) || withPayloads.some(repeatsGone)) requestPurge();
    },
    async page(from: number, to: number, bytesMax: number) {
      const found = await payloads.read(versionsFrom(from, Math.min(to - from, PAGE_VERSIONS_MAX)), bytesMax);
      return { rows: found.filter((row) => row !== undefined), next: from + found.length };
    },
    isExpiryDue(before: number) {
      const held = holdsAt(before);
      return payloads.isExpiryDue(before, held) || columns.files.isExpiryDue(held);
    },
    async expire(before: number, signal?: AbortSignal) {
      const held = holdsAt(before);
      if (columns.files.isExpiryDue(held)) await columns.files.expire(held, signal);
      if (!payloads.isExpiryDue(before, held)) return;
      // First, so that the request survives a crash after the deletion.
      requestPurge();
      await payloads.expire(before, held, signal);
    },
    get needsPurge() {
      return payloads.needsPurge || purgeGeneration !== undefined;
    },
    removeErased: payloads.purge.bind(payloads),
    get purgeGeneration() {
      return purgeGeneration;
    },
    markPurged(cleared: number) {
      if (purgeGeneration !== cleared) return;
      purgeGeneration = undefined;
      writeBuffer.add([del(PURGE_GENERATION_KEY)]);
    },
  };
}

/**
 * Tells which expired payloads a hold or a longer lifetime keeps at a cutoff. The functions of the
 * result read the current view, because a policy may be logged during a long expiry.
 */
function createHolds(
  { entries, payloads }: Segments,
  view: () => LogView,
): (cutoff: number) => Holds & EvictedExpiry {
  const judge = new ExpiryJudge();
  /** The first payload that was kept because it preceded its header, as it can during an import. */
  let unjudged = Infinity;
  return (cutoff) => {
    if (unjudged < entries.size) {
      unjudged = Infinity;
      judge.reset();
    }
    const initial = view();
    const isSuspended = hasSuspension(initial, cutoff);
    const isDeletable = (event: ExpiringEvent) => judge.isDeletable(event, view(), cutoff);
    function isHeld(version: number): boolean {
      if (!isSuspended && view().policies === initial.policies) return false;
      if (version >= entries.size) {
        unjudged = Math.min(unjudged, version);
        return true;
      }
      if (payloads.erasedBy(version) !== undefined) return false;
      const header = entries.header(version);
      const expiresAt = readU64(header, HEADER_EXPIRES_AT)!;
      return !isDeletable({ tenantId: tenantIdIn(header), version, expiresAt });
    }
    return { before: cutoff, revision: judge.revision(initial, cutoff), isHeld, isDeletable };
  };
}

export function versionsFrom(first: number, length: number): number[] {
  const versions: number[] = [];
  for (let i = 0; i < length; i++) versions.push(first + i);
  return versions;
}
