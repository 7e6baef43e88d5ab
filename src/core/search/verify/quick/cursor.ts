// The cursor of a quick search. It wraps the node's cursor, which is opaque, with what the client
// needs in order to verify that the next page continues the previous one.
import { QedError } from '../../../base/errors.ts';
import { type Timed } from '../../time-order.ts';
import { type SearchRequest } from '../source.ts';

export interface Cursor {
  /** The version of the snapshot. */
  readonly at: number;
  /** When the search began, so that an age such as `1h` does not move between pages. */
  readonly now: number;
  /** The last match that was returned. */
  readonly last: Timed;
  /** The node's cursor. */
  readonly next: string;
}

export function formatCursor({ at, now, last, next }: Cursor): string {
  return [at, now, last.version, last.searchTime, next].join('_');
}

export function parseCursor(text: string): Cursor {
  const parts = /^(\d{1,15})_(\d{1,15})_(\d{1,15})_(-?\d{1,15})_(.+)$/s.exec(text);
  if (!parts)
    throw new QedError('bad-request', 'quickSearch: the cursor is malformed', {
      hint: 'Pass status.cursor of the previous page.',
    });
  const [, at, now, version, searchTime, next] = parts;
  const last = { version: Number(version), searchTime: Number(searchTime) };
  return { at: Number(at), now: Number(now), last, next: next! };
}

/** True if `match` comes after `last` in the order of the search. */
export function follows(match: Timed, last: Timed | undefined, { sort, order }: SearchRequest): boolean {
  if (!last) return true;
  const distance = (sort === 'time' && match.searchTime - last.searchTime) || match.version - last.version;
  return order === 'asc' ? distance > 0 : distance < 0;
}

/** The versions that can have matches after the cursor, in the snapshot of version `at`. */
export function remainingVersions({ bounds, sort, order }: SearchRequest, at: number, cursor?: Cursor) {
  const all = { from: bounds.from ?? 0, to: Math.min(bounds.to ?? at, at) };
  if (!cursor || sort === 'time') return all;
  const { version } = cursor.last;
  return order === 'asc' ? { ...all, from: version + 1 } : { ...all, to: version - 1 };
}
