// Payload accounting. Every reader derives each payload's status with `payloadStatus`; no field of
// a response or file can declare it.
import { QedError } from '../../base/errors.ts';
import { type CheckResult } from '../../base/verdict.ts';
import { encodeHex } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { checkConsistency } from '../../trees/history/verify.ts';
import { type Header } from '../header.ts';
import { KIND } from '../entry-kinds.ts';
import { SKEW_MS } from '../limits.ts';
import { erasureCovers, erasureEvent, type LoggedErasure } from '../system-events/erasure.ts';
import {
  checkListedEntries,
  formatListedEntry,
  headerOf,
  openedCopy,
  readListedEntry,
  type ListedEntry,
  type OpenedEvent,
  type ListedEntryJson,
} from './listed-entry.ts';
import {
  formatSignedSnapshot,
  readDigests,
  type Snapshot,
  historyProof,
  list,
  nullable,
  object,
  parseSignedSnapshot,
  type SignedSnapshot,
  type SignedSnapshotJson,
} from './proof.ts';

export type PayloadStatus = 'not-stored' | 'present' | 'erased' | 'expired' | 'withheld';
export interface PayloadCounts extends Record<PayloadStatus, number> {
  /**
   * The number of present payloads that came without their label names. Absent if there are none.
   */
  labelsMissing?: number;
}

export interface PayloadClock {
  /** The verifier's clock. */
  readonly now: number;
  /** An earlier time at which to judge expiry. A time after `now` has no effect. */
  readonly asOf?: number | undefined;
}

/**
 * The status of a requested payload. The payload must have passed `checkPayload`. `erasure` is the
 * proven event at version `erasedBy`; this throws if that erasure does not cover the event.
 */
export function payloadStatus(
  { version, kind, payload, erasedBy }: Pick<ListedEntry, 'version' | 'kind' | 'payload' | 'erasedBy'>,
  { stored, expiresAt, tenantId }: Pick<Header, 'stored' | 'expiresAt' | 'tenantId'>,
  erasure: LoggedErasure | undefined,
  { now, asOf = now }: PayloadClock,
): PayloadStatus {
  if (erasedBy !== undefined) {
    if (erasure?.version !== erasedBy || !erasureCovers(erasure, { version, kind, tenantId }))
      throw new QedError(
        'erasure-mismatch',
        `no proven erasure at version ${erasedBy} covers version ${version}`,
      );
    checkErasureTime(erasure, now);
  }
  if (!stored) return 'not-stored';
  if (payload) return 'present';
  if (erasedBy !== undefined) return 'erased';
  return expiresAt > 0 && expiresAt <= Math.min(now, asOf) ? 'expired' : 'withheld';
}

/**
 * Throws if the erasure is dated in the future, which an operator could do to pass the minimum age.
 */
function checkErasureTime({ version, time }: Pick<LoggedErasure, 'version' | 'time'>, now: number): void {
  if (time <= now + SKEW_MS) return;
  throw new QedError(
    'erasure-time',
    `the erasure at version ${version} is dated ${time - now} ms in the future`,
  );
}

/** All label names of an event, or undefined if they are unknown. */
type LabelNames = readonly string[] | undefined;

export function labelsOf({
  labels,
  decodedHeader: header,
}: Pick<VerifiedEvent, 'labels' | 'decodedHeader'>): LabelNames {
  return header?.given.length === 0 && header.derived.length === 0 ? [] : labels;
}

/** True if the response omitted the label names of a large payload. */
export function lacksLabels(event: { readonly payloadStatus: string; readonly labels: LabelNames }): boolean {
  return event.payloadStatus === 'present' && event.labels === undefined;
}

export function countPayload(counts: PayloadCounts, payloadStatus: PayloadStatus, labels: LabelNames): void {
  counts[payloadStatus]++;
  if (lacksLabels({ payloadStatus, labels })) counts.labelsMissing = (counts.labelsMissing ?? 0) + 1;
}

/** Counts the payload statuses of the events, and adds them to the counts in `before`. */
export function countPayloads(
  events: readonly Pick<VerifiedEvent, 'status' | 'labels' | 'decodedHeader'>[] = [],
  before?: PayloadCounts,
): PayloadCounts {
  const counts = { 'not-stored': 0, present: 0, erased: 0, expired: 0, withheld: 0, ...before };
  for (const event of events) if (event.status) countPayload(counts, event.status, labelsOf(event));
  return counts;
}

/** The check that every verdict on payloads must include. */
export function payloadsCheck(counts: PayloadCounts): CheckResult<'payloads'> {
  const { present, erased, expired, withheld, 'not-stored': notStored } = counts;
  const rest = notStored > 0 ? `, ${notStored} not stored` : '';
  const message = `${present} present, ${erased} erased, ${expired} expired, ${withheld} withheld${rest}`;
  return withheld > 0
    ? { name: 'payloads', status: 'incomplete', code: 'payload-withheld', message }
    : { name: 'payloads', status: 'verified', message };
}

// --- erasure proofs

/** Maximum erasures in a proof: one for each event of a page. */
const ERASURES_MAX = 1_000;

export interface ErasuresJson {
  events: ListedEntryJson[];
  history: string[];
  signedSnapshot: SignedSnapshotJson;
  consistency: string[];
}

export function formatErasures(proof: ErasuresProof): ErasuresJson {
  return {
    events: proof.events.map(formatListedEntry),
    history: proof.history.map(encodeHex),
    signedSnapshot: formatSignedSnapshot(proof.signedSnapshot),
    consistency: proof.consistency.map(encodeHex),
  };
}

export const readErasures: (json: unknown, what: string) => ErasuresProof | null = nullable(
  object('erasures', {
    events: list(readListedEntry, ERASURES_MAX),
    history: historyProof(ERASURES_MAX),
    signedSnapshot: parseSignedSnapshot,
    consistency: readDigests,
  }),
);

/**
 * The erasures that the erased events of a page refer to in `erasedBy`. Well-formed, but not
 * verified.
 */
export interface ErasuresProof {
  /** The erasure events, with their headers and payloads. */
  readonly events: readonly ListedEntry[];
  readonly history: readonly Uint8Array[];
  /** The page's snapshot or a later one. */
  readonly signedSnapshot: SignedSnapshot;
  /** The consistency proof from the page's snapshot to `signedSnapshot`. */
  readonly consistency: readonly Uint8Array[];
}

export interface ProvenErasure extends LoggedErasure {
  readonly writer: string;
}

/** Verifies the erasures of a page. The caller must verify their signed snapshot. */
function checkErasures(hash: Hash, proof: ErasuresProof, page: Snapshot): readonly ProvenErasure[] {
  const { snapshot } = proof.signedSnapshot;
  if (
    !checkConsistency(
      hash,
      page.version + 1,
      page.historyDigest,
      snapshot.version + 1,
      snapshot.historyDigest,
      proof.consistency,
    )
  )
    throw new QedError(
      'consistency-mismatch',
      `the snapshot of the erasures does not extend version ${page.version}`,
    );
  return checkListedEntries(hash, proof.events, proof.history, snapshot).map((event) => {
    const { version, time, kind, payload } = event;
    const erasure = kind === KIND.erasure && payload && erasureEvent.decode(payload);
    if (!erasure) throw new QedError('erasure-mismatch', `version ${version} is not proven to be an erasure`);
    return {
      version,
      time,
      tenantId: headerOf(event).tenantId,
      ranges: erasure.ranges,
      reason: erasure.reason,
      writer: headerOf(event).writer,
    };
  });
}

// --- pages

export interface VerifiedEvent extends OpenedEvent {
  /** Whether the payload is present, or why not. Undefined if it was not requested. */
  readonly status?: PayloadStatus | undefined;
  readonly erasure?: ProvenErasure | undefined;
}

export interface AccountedPage {
  readonly events: readonly OpenedEvent[];
  readonly erasures: ErasuresProof | null;
  readonly snapshot: Snapshot;
  /** Whether the caller requested this event's payload. */
  readonly isRequested: (event: OpenedEvent) => boolean;
}

/**
 * Derives the status of each requested payload of a page. The caller must verify the signed
 * snapshot of the erasures. Without a clock, no payload counts as expired and every erasure is
 * refused as dated in the future. A withheld payload does not throw: see `payloadsCheck`.
 */
export function accountPayloads(
  { events, erasures, snapshot, isRequested }: AccountedPage,
  { now = 0, asOf }: Partial<PayloadClock>,
  hash: Hash,
): readonly VerifiedEvent[] {
  const proven = erasures ? checkErasures(hash, erasures, snapshot) : [];
  const byVersion = new Map<number | undefined, ProvenErasure>(proven.map((one) => [one.version, one]));
  return events.map((event): VerifiedEvent => {
    if (!isRequested(event) && event.erasedBy === undefined) return event;
    const erasure = byVersion.get(event.erasedBy);
    const status = payloadStatus(event, headerOf(event), erasure, { now, asOf });
    if (!isRequested(event)) return event;
    return erasure ? { ...event, status, erasure } : openedCopy(event, headerOf(event), status);
  });
}
