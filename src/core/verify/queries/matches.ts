// The matches of a search that no label query or range selects. Only their inclusion is proven, so
// that the planner is never part of a proof format.
import { encodeHex } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { LIST_ENTRIES_MAX } from '../../protocol/proofs/list-proof.ts';
import {
  checkListedEntries,
  formatListedEntry,
  readListedEntry,
  type ListedEntry,
} from '../../protocol/proofs/listed-entry.ts';
import {
  malformed,
  readList,
  readObject,
  readText,
  historyProof,
  object,
  oneOf,
} from '../../protocol/proofs/proof.ts';
import { narrowInclusions } from '../../trees/history/derive.ts';
import { encodeEntry } from '../../trees/history/entry.ts';
import { leafHash } from '../../trees/history/merkle.ts';
import { passed, type Check } from '../checks.ts';
import { type SavedContext, type SavedEvents, type SavedQuery } from '../saved/kind.ts';
import { type EventPage, type Query } from './query.ts';

export interface SavedMatches extends SavedEvents {
  readonly kind: 'matches';
  /** The query, according to the file. It is not verified. */
  readonly query: string;
}

/** The verified entries of a page, with their joint inclusion proof. */
export interface PageProof {
  readonly entries: readonly ListedEntry[];
  readonly history: readonly Uint8Array[];
}

export const COMPLETENESS_HINT =
  'For a complete export, search one tenant by an indexed field and for whole UTC days, or save all events.';

/**
 * The check of a file that proves only inclusion. Anyone can delete events from such a file, so its
 * verdict is at best `partial`.
 */
export const INCLUSION_ONLY: Check = {
  name: 'completeness',
  status: 'partial',
  message: 'the file proves that its events are authentic, but not that none is missing',
};

export function describeAuthentic(count: number): string {
  if (count === 0) return 'the file has no events; matches may be missing';
  return `${count} ${count === 1 ? 'event is' : 'events are'} authentic; others may be missing`;
}

export const END_OF_MATCHES = { matches: [], history: [] };

const GROUP_BYTES = 1024 * 1024;

/**
 * Splits matches into groups, because the events of merged pages can exceed the size of one line.
 */
export function* splitMatches(matches: readonly ListedEntry[]): Generator<readonly ListedEntry[], void> {
  let start = 0;
  let bytes = 0;
  for (const [i, { payload }] of matches.entries()) {
    bytes += payload?.length ?? 0;
    if (bytes < GROUP_BYTES && i + 1 < Math.min(matches.length, start + LIST_ENTRIES_MAX)) continue;
    yield matches.slice(start, i + 1);
    start = i + 1;
    bytes = 0;
  }
}

/** The response to save for some events of the pages. It reveals nothing about the others. */
export function formatMatches(
  hash: Hash,
  matches: readonly ListedEntry[],
  pages: readonly PageProof[],
  size: number,
) {
  const proofs = pages.map(({ entries, history }) => ({
    leaves: entries.map((entry) => ({ version: entry.version, leaf: leafHash(hash, encodeEntry(entry)) })),
    proof: history,
  }));
  const versions = matches.map(({ version }) => version);
  return {
    matches: matches.map((match) => formatListedEntry({ ...match, erasedBy: undefined })),
    history: narrowInclusions(hash, proofs, size, versions).map(encodeHex),
  };
}

export function* savedMatches(json: unknown, context: SavedContext): SavedQuery<SavedMatches> {
  const { query, order } = object('request', { query: readText, order: oneOf('asc', 'desc') })(json);
  yield* includedPages(order, context);
  const tally = context.tally();
  const message = `the log contains the events of this file: ${tally.eventCount}, of which ${tally.payloads.present} with a payload`;
  return {
    content: { kind: 'matches', query, ...tally },
    checks: [passed('inclusion', message), INCLUSION_ONLY],
  };
}

/** Reads responses up to the empty one. `check` throws for an event that the file must not have. */
export function* includedPages(
  order: 'asc' | 'desc',
  context: SavedContext,
  check?: (event: ListedEntry) => void,
): Query<void, EventPage> {
  const sign = order === 'asc' ? 1 : -1;
  let previous = -Infinity;
  for (;;) {
    const events = openMatches(yield { request: { path: '/events' } }, context);
    if (events.length === 0) break;
    for (const { version } of events) {
      if (sign * version <= previous) throw malformed(`version ${version}`, 'is repeated or out of order');
      previous = sign * version;
    }
    if (check) events.forEach(check);
    yield { page: { events } };
  }
}

function openMatches(json: unknown, { hash, snapshot }: SavedContext) {
  const { matches, history } = readObject(json, 'the response', ['matches', 'history', 'signedSnapshot']);
  const entries = readList(matches, 'matches', LIST_ENTRIES_MAX).map(readListedEntry);
  const hashes = historyProof(entries.length)(history, 'history');
  if (entries.length === 0) return [];
  if (entries.some(({ erasedBy }) => erasedBy !== undefined)) throw malformed('a match', 'has an erasure');
  return checkListedEntries(hash, entries, hashes, snapshot).map((event) => ({
    ...event,
    status: event.payload && ('present' as const),
  }));
}
