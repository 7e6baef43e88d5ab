// A page of a quick search: events that a node has selected. Their inclusion is proven, but nothing
// proves that there are no others. Browser-safe.
import { LIST_ENTRIES_MAX, type ListProof } from './list-proof.ts';
import { readPageEvents } from './page-events.ts';
import { readErasures } from './payloads.ts';
import { historyProof, readNumber, signedProof, type SignedSnapshot } from './proof.ts';

export const SIEVE_PATH = '/events/sieve';
export const SIEVE_LABELS_MAX = 128;
/** No response covers versions on both sides of a multiple of this. */
export const SIEVE_WINDOW = 65_536;

export interface SievePage extends ListProof {
  /** The version at which the next request starts. Null at the end of the interval. */
  readonly next: number | null;
  /** The other events of the scope before `next` that have no payload, according to the node. */
  readonly unsearched: number;
}

export const parseSievePage: (json: unknown) => { proof: SievePage; signedSnapshot: SignedSnapshot } =
  signedProof({
    entries: (json, what) => readPageEvents(json, what, LIST_ENTRIES_MAX),
    erasures: readErasures,
    history: historyProof(LIST_ENTRIES_MAX),
    next: (json, what) => (json === null ? null : readNumber(json, what)),
    unsearched: readNumber,
  });
