// How much a viewer may download for a search without being asked to.
import { LIMITS, type Limits } from '../explorer/results.ts';

/** About 10,000 events with their proofs, uncompressed. */
export const CHECK_BYTES = 15_000_000;

/** The part of `navigator` that is used. Only some browsers have `connection`. */
export interface DataPreference {
  readonly connection?: { readonly saveData?: boolean };
}

export function searchLimitsOf({ connection }: DataPreference): Limits {
  return connection?.saveData ? LIMITS : { ...LIMITS, checkBytes: CHECK_BYTES };
}
