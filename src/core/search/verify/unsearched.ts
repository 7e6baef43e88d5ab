// Why an event that may match could not be searched.
import { type Unsearched } from '../wire.ts';

/** Why an event could not be searched, by the status of its payload. */
export const CAUSE_BY_STATUS = {
  erased: 'erased',
  expired: 'expired',
  'not-stored': 'notStored',
  withheld: 'withheld',
  present: 'undecided',
} as const;

export const CAUSES = Object.values(CAUSE_BY_STATUS);

export const totalOf = (counts: Unsearched): number => CAUSES.reduce((sum, cause) => sum + counts[cause], 0);
