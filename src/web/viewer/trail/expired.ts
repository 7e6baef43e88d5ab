// Replaces the expired events at the end of a trail with one line.
//
// Lifetimes can differ, so an expired event proves nothing about older ones. The line speaks only
// for rows that were loaded and verified, and an expired event above a kept one keeps its row.
import { type ExplorerQuery } from '../../explorer/query.ts';
import { isGap, type Results } from '../../explorer/results.ts';
import { t } from '../../shared/texts/texts.ts';

/** Loading stops after this many hidden rows, which would otherwise evict the visible ones. */
export const HIDDEN_MAX = 2_000;

export interface Folded {
  /** The results for the table, without the hidden rows. */
  readonly results: Results;
  readonly hidden: number;
  readonly line: string;
}

/** Returns undefined if there is nothing to hide. */
export function foldExpired(results: Results, sort: ExplorerQuery['sort']): Folded | undefined {
  const { rows: all, count, skipped, verdict, scan } = results;
  // Without the policies, a hold or a longer lifetime may still require the payloads.
  const isProven = !isGap(verdict) && !verdict.notChecked.includes('holds-and-extensions');
  if (sort === 'asc' || !isProven) return undefined;
  // An erased event keeps its row, which says who erased it, but does not end the expired part.
  const lastKept = all.findLastIndex(
    ({ payloadStatus }) => payloadStatus !== 'expired' && payloadStatus !== 'erased',
  );
  const rows = all.filter(({ payloadStatus }, i) => i <= lastKept || payloadStatus !== 'expired');
  const hidden = all.length - rows.length;
  if (hidden === 0) return undefined;
  const isEnd = verdict.status === 'verified' && !scan.next && skipped + all.length >= count;
  const rowsFrom = hidden < HIDDEN_MAX ? results.rowsFrom : results.from;
  return {
    // Hidden rows never fill the screen, so an unfinished search would keep loading unasked.
    results: { ...results, rows, count: count - hidden, rowsFrom, ...(scan.next && { isCut: true }) },
    hidden,
    line: isEnd
      ? t('Older events have expired')
      : t('{count} older events have expired. Choose a period to look further back.', { count: hidden }),
  };
}
