// The response to a chain query, and its JSON form.
import { type PrunedTree } from '../../trees/hyper/multiproof.ts';
import { CHAINS_MAX, PAGE_EVENTS_MAX } from './chain-query.ts';
import { readListedEntry, type ListedEntry, type ListedEntryJson } from './listed-entry.ts';
import { parseTree } from './multiproof.ts';
import { readPageEvents } from './page-events.ts';
import { readErasures, type ErasuresJson, type ErasuresProof } from './payloads.ts';
import {
  guarded,
  HISTORY_PROOF_MAX,
  malformed,
  readDigests,
  readList,
  readNumber,
  readObject,
  readSignedSnapshot,
  type SignedSnapshot,
  type SignedSnapshotJson,
} from './proof.ts';

const BOUNDS = ['before', 'first', 'last', 'after'] as const;

/**
 * `first` and `last` are the oldest and newest events of the chain inside the interval. `before`
 * and `after` are their neighbours outside it. All are null for an absent chain.
 */
export type ChainBounds<Event = ListedEntry> = Readonly<Record<(typeof BOUNDS)[number], Event | null>>;

export interface ChainProof {
  /** The label index, pruned to the keys of all chains. Null if pinned. */
  readonly index: PrunedTree | null;
  /** One per chain; none if pinned. Heads and bounds have headers, but no payloads. */
  readonly heads: readonly (ListedEntry | null)[];
  readonly read: number;
  /** Null if the request has a position. */
  readonly bounds: ChainBounds | null;
  /** In the requested order. */
  readonly events: readonly ListedEntry[];
  readonly erasures: ErasuresProof | null;
  /** One inclusion proof for the distinct versions of `entriesOf`. */
  readonly history: readonly Uint8Array[];
}

export interface SignedChain {
  readonly proof: ChainProof;
  readonly signedSnapshot: SignedSnapshot;
}

export interface ChainJson {
  index: string[] | null;
  heads: (ListedEntryJson | null)[];
  read: number;
  bounds: ChainBounds<ListedEntryJson> | null;
  events: ListedEntryJson[];
  erasures: ErasuresJson | null;
  history: string[];
  signedSnapshot: SignedSnapshotJson;
}

/** The events, then the heads and bounds. Versions can repeat. */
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

const FIELDS = ['index', 'heads', 'read', 'bounds', 'events', 'erasures', 'history', 'signedSnapshot'];
const HASHES_MAX = (PAGE_EVENTS_MAX + CHAINS_MAX + BOUNDS.length) * HISTORY_PROOF_MAX;

export function parseChain(json: unknown): SignedChain {
  return guarded(() => {
    const fields = readObject(json, 'the response', FIELDS);
    const proof = {
      index: fields['index'] === null ? null : parseTree(fields['index']),
      heads: readList(fields['heads'], 'heads', CHAINS_MAX).map((head) =>
        head === null ? null : readWithoutPayload(head),
      ),
      read: readNumber(fields['read'], 'read'),
      bounds: fields['bounds'] === null ? null : readBounds(fields['bounds']),
      events: readPageEvents(fields['events'], 'events', PAGE_EVENTS_MAX),
      erasures: readErasures(fields['erasures']),
      history: readDigests(fields['history'], 'history', HASHES_MAX),
    };
    return { proof, signedSnapshot: readSignedSnapshot(fields['signedSnapshot'], 'signedSnapshot') };
  });
}

function readBounds(json: unknown): ChainBounds {
  const { before, first, last, after } = readObject(json, 'bounds', BOUNDS);
  return mapBounds({ before, first, last, after }, readWithoutPayload);
}

function readWithoutPayload(json: unknown): ListedEntry {
  const entry = readListedEntry(json);
  if (entry.payload || entry.erasedBy !== undefined)
    throw malformed('a head or bound', 'has a payload or erasedBy');
  return entry;
}
