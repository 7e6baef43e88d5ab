// A query is a generator that requests responses and verifies them. It does no I/O, so the same
// code verifies a live result (client/run-query.ts) and a saved one (saved/replay.ts).
import { type Hash } from '../../crypto/hash.ts';
import { type PayloadClock, type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { type SignedSnapshot } from '../../protocol/proofs/proof.ts';

/** A POST if it has a body. */
export interface QueryRequest {
  readonly path: string;
  readonly body?: object;
}

/**
 * - `request`: the driver returns the response. It has verified only its `signedSnapshot`, which
 *   is the same throughout a query.
 * - `further`: the last response relies on a second snapshot. The driver throws unless that is
 *   trusted and consistent with all others, or the log could show an erasure on a fork.
 * - `ahead`: the requests that will probably follow. The driver may send them early.
 * - `page`: a verified part of the result.
 */
export type Step<Page> =
  | { readonly request: QueryRequest }
  | { readonly further: SignedSnapshot }
  | { readonly ahead: readonly QueryRequest[] }
  | { readonly page: Page };

export type Query<Result, Page = never> = Generator<Step<Page>, Result, unknown>;

export interface EventPage {
  readonly events: readonly VerifiedEvent[];
}

export interface QueryContext {
  readonly hash: Hash;
  readonly clock: () => PayloadClock;
}

/**
 * Predicts the pages after one that has `received` of the `available` events. Offsets count from
 * its start. After a short page, the length of the next one is unknown.
 */
export function pagesAhead(received: number, available: number, limitMax: number) {
  const offsets = received === limitMax ? [received, 2 * received] : [received];
  return offsets
    .filter((offset) => offset < available)
    .map((offset) => ({ offset, limit: Math.min(limitMax, available - offset) }));
}
