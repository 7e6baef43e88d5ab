// The cases of the damage matrix that fail. Each must fail with its symptom, so a fix has to remove
// it from this list. Never add a case that once passed.
import { type Case } from './cases.ts';

export interface KnownFailure {
  readonly cause: string;
  /** Matches the names of the cases. */
  readonly cases: RegExp;
  /** Matches their violation. */
  readonly symptom: RegExp;
}

export const KNOWN_FAILURES: readonly KnownFailure[] = [];

export function knownFailureOf({ name }: Case): KnownFailure | undefined {
  return KNOWN_FAILURES.find(({ cases }) => cases.test(name));
}
