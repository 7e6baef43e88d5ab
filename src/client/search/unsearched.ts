// The events that may match but could not be searched, in the same words for every kind of search.
import { type Unsearched } from '../../search/wire.ts';
import { counted } from '../counted.ts';

/** Why an event could not be searched, by the status of its payload. */
export const CAUSE_BY_STATUS = {
  erased: 'erased',
  expired: 'expired',
  'not-stored': 'notStored',
  withheld: 'withheld',
  present: 'undecided',
} as const;

export const CAUSES = Object.values(CAUSE_BY_STATUS);

const ADJECTIVES: Partial<Record<string, string>> = {
  notStored: 'digest-only',
  undecided: 'truncated or invalid',
};

export const totalOf = (counts: Unsearched): number => CAUSES.reduce((sum, cause) => sum + counts[cause], 0);

export function describeUnsearched(counts: Unsearched): readonly string[] {
  return CAUSES.filter((cause) => counts[cause] > 0).map(
    (cause) => `${counted(counts[cause], `${ADJECTIVES[cause] ?? cause} event`)} could not be searched`,
  );
}
