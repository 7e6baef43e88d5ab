// The response to a chain query, and its JSON form.
import { CHAINS_MAX, PAGE_EVENTS_MAX } from './chain-query.ts';
import { readListedEntry, type ListedEntry } from './listed-entry.ts';
import { readTree } from './multiproof.ts';
import { readPageEvents } from './page-events.ts';
import { readErasures, type ErasuresProof } from './payloads.ts';
import {
  malformed,
  readNumber,
  historyProof,
  list,
  nullable,
  object,
  signedProof,
  type SignedSnapshot,
} from './proof.ts';
import { type PrunedItem } from '../../trees/hyper/multiproof.ts';

/**
 * `first` and `last` are the oldest and newest events of the chain inside the interval. `before`
 * and `after` are their neighbours outside it. All four are null for an empty chain.
 */
export type ChainBounds<Event = ListedEntry> = Readonly<
  Record<'before' | 'first' | 'last' | 'after', Event | null>
>;

/** All entries of a proof: its events, then its heads and bounds. Versions can repeat. */
export function entriesOf({
  events,
  heads,
  bounds,
}: Pick<ChainProof, 'events' | 'heads' | 'bounds'>): readonly ListedEntry[] {
  return [...events, ...heads, ...Object.values(bounds ?? NO_BOUNDS)].filter((entry) => entry !== null);
}

const NO_BOUNDS: ChainBounds<never> = { before: null, first: null, last: null, after: null };

export function mapBounds<From, To>(bounds: ChainBounds<From>, map: (event: From) => To): ChainBounds<To> {
  const one = (event: From | null) => (event === null ? null : map(event));
  return {
    before: one(bounds.before),
    first: one(bounds.first),
    last: one(bounds.last),
    after: one(bounds.after),
  };
}

const point = nullable(readWithoutPayload);

export const parseChain: (json: unknown) => SignedChain = signedProof({
  index: nullable(readTree),
  heads: list(point, CHAINS_MAX),
  read: readNumber,
  bounds: nullable(object('bounds', { before: point, first: point, last: point, after: point })),
  events: (json, what) => readPageEvents(json, what, PAGE_EVENTS_MAX),
  erasures: readErasures,
  history: historyProof(PAGE_EVENTS_MAX + CHAINS_MAX + 4),
});

/** A parsed response to a chain query: well-formed, but not verified. */
export interface ChainProof {
  /** The label index, pruned to the keys of all chains. Null for a pinned query. */
  readonly index: readonly PrunedItem[] | null;
  /**
   * The newest event of each chain; an empty list for a pinned query. Heads and bounds have no
   * payloads.
   */
  readonly heads: readonly (ListedEntry | null)[];
  readonly read: number;
  /** The events on both sides of each end of the interval. Null if the request has a position. */
  readonly bounds: Readonly<Record<'before' | 'first' | 'last' | 'after', ListedEntry | null>> | null;
  /** The events of the page, in the requested order. */
  readonly events: readonly ListedEntry[];
  readonly erasures: ErasuresProof | null;
  /** One inclusion proof for the distinct versions of the events, heads and four bounds. */
  readonly history: readonly Uint8Array[];
}

export interface SignedChain {
  readonly proof: ChainProof;
  readonly signedSnapshot: SignedSnapshot;
}

function readWithoutPayload(json: unknown): ListedEntry {
  const entry = readListedEntry(json);
  if (entry.payload || entry.erasedBy !== undefined)
    throw malformed('a head or bound', 'has a payload or erasedBy');
  return entry;
}
