// Finds the events that the histogram places at their log time, because they state no time.
import { type Match } from '../../core/search/verify/match.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { parseDocument } from '../../core/search/document.ts';
import { statedTime } from '../../core/search/event.ts';

/**
 * True if the event states no time. Equal event and log times do not prove that: an application may
 * state that very millisecond, or a later one.
 */
export function isUndated({ kind, text, time, eventTime }: Match): boolean {
  if (kind !== KIND.client || text === undefined || eventTime !== time) return false;
  return statedTime(text, parseDocument(text), { rules: [], current: [] }, time) === undefined;
}
