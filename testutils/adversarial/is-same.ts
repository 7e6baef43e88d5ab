// Deep equality of a claim and the truth.
import { isDeepStrictEqual } from 'node:util';

/** Compares copies, because objects in Jest's sandbox have other prototypes than those of zod. */
export function isSame(one: unknown, other: unknown): boolean {
  return isDeepStrictEqual(structuredClone(one), structuredClone(other));
}
