// Describes the events that could not be searched, in the same words for every kind of search.
import { type Unsearched } from '../../core/search/wire.ts';
import { counted } from '../counted.ts';
import { CAUSES } from '../../core/search/verify/unsearched.ts';

const ADJECTIVES: Partial<Record<string, string>> = {
  notStored: 'digest-only',
  undecided: 'truncated or invalid',
};

export function describeUnsearched(counts: Unsearched): readonly string[] {
  return CAUSES.filter((cause) => counts[cause] > 0).map(
    (cause) => `${counted(counts[cause], `${ADJECTIVES[cause] ?? cause} event`)} could not be searched`,
  );
}
