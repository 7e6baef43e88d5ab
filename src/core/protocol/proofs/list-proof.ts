// Parses and verifies proofs for a contiguous range of entries. Browser-safe.
import { type Hash } from '../../crypto/hash.ts';
import { QedError } from '../../base/errors.ts';
import { KIND } from '../entry-kinds.ts';
import { checkListedEntries, headerOf, type OpenedEvent, type ListedEntry } from './listed-entry.ts';
import { readPageEvents, type PageEncoding } from './page-events.ts';
import {
  accountPayloads,
  readErasures,
  type PayloadClock,
  type VerifiedEvent,
  type ErasuresProof,
} from './payloads.ts';
import { type Snapshot, historyProof, signedProof, type SignedSnapshot } from './proof.ts';
import { checkSignedSnapshot, PORTABLE, type Primitives, type Trust } from './verify.ts';
import { checkVersion } from '../arguments.ts';

/** Maximum entries per page. */
export const LIST_ENTRIES_MAX = 1_000;
export const LIST_ENTRIES_DEFAULT = 100;

export const LIST_DETAILS = ['entries', 'headers', 'payloads'] as const;
export type ListDetail = (typeof LIST_DETAILS)[number];

/**
 * False for the tenant secret, whose payload lists never carry, so that exports and feeds cannot
 * leak it.
 */
export function listsPayload(kind: number): boolean {
  return kind !== KIND['tenant-secret'];
}

export interface ListQuery extends Partial<PayloadClock> {
  /** How much of each event to return. Default: payloads. */
  readonly detail?: ListDetail | undefined;
  /** The version of the first entry on the page. */
  readonly from: number;
  /** The direction in which versions are listed. Default: `asc`. */
  readonly order?: 'asc' | 'desc' | undefined;
  /** Maximum entries on the page. */
  readonly limit?: number | undefined;
}

export interface ListRequest extends ListQuery {
  readonly encoding?: PageEncoding | undefined;
}

/** Validates the query and applies defaults. */
export function resolveListQuery({ from, limit = LIST_ENTRIES_DEFAULT, detail = 'payloads' }: ListQuery) {
  checkVersion(from);
  if (!Number.isInteger(limit) || limit < 1 || limit > LIST_ENTRIES_MAX) {
    throw new QedError('bad-request', `the limit ${limit} is not an integer from 1 to ${LIST_ENTRIES_MAX}`);
  }
  return { from, limit, detail };
}

export const parseList: (json: unknown) => SignedList = signedProof({
  entries: (json, what) => readPageEvents(json, what, LIST_ENTRIES_MAX),
  erasures: readErasures,
  history: historyProof(2),
});

/** Parses a page of events whose versions need not be contiguous. */
export const parseSelection: (json: unknown) => SignedList = signedProof({
  entries: (json, what) => readPageEvents(json, what, LIST_ENTRIES_MAX),
  erasures: readErasures,
  history: historyProof(LIST_ENTRIES_MAX),
});

/** A parsed page of a list: well-formed, but not verified. */
export interface ListProof {
  readonly entries: readonly ListedEntry[];
  readonly erasures: ErasuresProof | null;
  /** A joint inclusion proof with one path for each boundary: see `checkInclusions`. */
  readonly history: readonly Uint8Array[];
}

export interface SignedList {
  readonly proof: ListProof;
  readonly signedSnapshot: SignedSnapshot;
}

export function verifyList(json: unknown, query: ListQuery, trust: Trust, primitives: Primitives = PORTABLE) {
  resolveListQuery(query);
  const { proof, signedSnapshot } = parseList(json);
  const verified = checkSignedSnapshot(signedSnapshot, trust, primitives);
  if (proof.erasures) checkSignedSnapshot(proof.erasures.signedSnapshot, trust, primitives);
  return { ...verified, entries: accountList(proof, query, verified.snapshot, primitives.hash) };
}

/** Like `verifyList`, for a caller that has verified the snapshots of the page and its erasures. */
export function accountList(
  proof: ListProof,
  query: ListQuery,
  snapshot: Snapshot,
  hash: Hash,
): readonly VerifiedEvent[] {
  const { detail } = resolveListQuery(query);
  const page = {
    events: checkList(proof, query, snapshot, hash),
    erasures: proof.erasures,
    snapshot,
    isRequested: ({ kind }: OpenedEvent) => detail === 'payloads' && listsPayload(kind),
  };
  return accountPayloads(page, query, hash);
}

/**
 * Throws unless the entries are in the snapshot and contiguous from the requested version. A page
 * may be shorter than its limit, but may be empty only if it starts past the end of the log.
 */
export function checkList(
  { entries, history }: Omit<ListProof, 'erasures'>,
  query: ListQuery,
  snapshot: Snapshot,
  hash: Hash,
): readonly OpenedEvent[] {
  const { from, limit, detail } = resolveListQuery(query);
  const step = query.order === 'desc' ? -1 : 1;
  const isInOrder = entries.every(({ version }, at) => version === from + step * at);
  if (!isInOrder || entries.length > limit || (entries.length === 0 && from <= snapshot.version)) {
    throw new QedError(
      'query-mismatch',
      `expected up to ${limit} consecutive entries from version ${from} in the response`,
    );
  }
  const events = checkListedEntries(hash, entries, history, snapshot);
  if (detail !== 'entries') events.forEach(headerOf);
  return events;
}
