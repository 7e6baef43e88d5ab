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

const DEAD_END = /^cannot resume: (no usable hint|the hints form a circle) after \[recover\]/;

export const KNOWN_FAILURES: readonly KnownFailure[] = [
  {
    cause: 'nothing accepts the loss of a short or missing entries file of the open segment',
    cases: /^lone node \/ open entries \/ (truncated|deleted)$/,
    symptom: DEAD_END,
  },
  {
    cause: 'qed recover does not cut the log before lost entries',
    cases: /^lone node \/ (sealed entries \/|open entries \/ (body|footer))/,
    symptom: /^cannot resume: no usable hint after \[recover\]: cannot read versions/,
  },
  {
    cause: 'nothing rebuilds the database from the segments',
    cases: /^lone node \/ db (?!FLOOR \/ deleted)/,
    symptom: DEAD_END,
  },
  {
    cause: 'the hints for a damaged WAL need a peer or an archive',
    cases: /^lone node \/ WAL \/ (body|truncated|deleted)$/,
    symptom: DEAD_END,
  },
];

export function knownFailureOf({ name }: Case): KnownFailure | undefined {
  return KNOWN_FAILURES.find(({ cases }) => cases.test(name));
}
