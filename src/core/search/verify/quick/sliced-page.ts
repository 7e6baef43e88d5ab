// Reads a page that is sorted by event time in slices of versions, because any version can have the
// next match, and the node must examine them all.
//
// A node's cursor belongs to one range of versions. So a slice selects the matches of the page by
// its range of time, which also lets the node skip what was logged too early to be among them.
import { type InclusiveRange } from '../../../verify/queries/range.ts';
import { byTime, type Timed } from '../../time-order.ts';
import { type TimeRange } from '../../time.ts';
import { addReports, readSlices, type NodeReport, type SliceControl } from './slices.ts';

type Order = 'asc' | 'desc';

/** The first matches of a range, in order. Unless `isLast`, it has one, and others may follow. */
export interface SortedPage<Item extends Timed> {
  readonly matches: readonly Item[];
  readonly isLast: boolean;
  readonly report: NodeReport;
}

/** Narrows the search. Its range of time lies within that of the search, and can be empty. */
export type PageSlice = InclusiveRange & TimeRange['bounds'];

interface WantedPage {
  readonly order: Order;
  readonly limit: number;
  /** The last match of the previous page. */
  readonly after: Timed | undefined;
}

export async function readSlicedPage<Item extends Timed>(
  versions: InclusiveRange,
  wanted: WantedPage,
  read: (slice: PageSlice) => Promise<SortedPage<Item>>,
  control: SliceControl,
): Promise<SortedPage<Item>> {
  let sum: SortedPage<Item> | undefined;

  async function readSlice(slice: InclusiveRange): Promise<readonly SortedPage<Item>[]> {
    const end = sum && endOf(sum);
    const upToEnd = end && { [wanted.order === 'asc' ? 'until' : 'since']: end.searchTime };
    const pages: SortedPage<Item>[] = [];
    for (const part of partsAfter(slice, wanted)) pages.push(await read({ ...part, ...upToEnd }));
    return pages;
  }

  for await (const pages of readSlices(versions, wanted.order, readSlice, control))
    for (const page of pages) sum = sum ? mergePages(sum, page, wanted) : page;
  return sum!;
}

/** The match after which the page may lack others. */
const endOf = ({ matches, isLast }: SortedPage<Timed>): Timed | undefined =>
  isLast ? undefined : matches.at(-1);

/** Equal times are in the order of versions, so only one side of `after` includes its time. */
function partsAfter({ from, to }: InclusiveRange, { order, after }: WantedPage): PageSlice[] {
  if (!after) return [{ from, to }];
  const { version, searchTime } = after;
  const parts =
    order === 'asc'
      ? [
          { from, to: Math.min(to, version), since: searchTime + 1 },
          { from: Math.max(from, version + 1), to, since: searchTime },
        ]
      : [
          { from: Math.max(from, version), to, until: searchTime - 1 },
          { from, to: Math.min(to, version - 1), until: searchTime },
        ];
  return parts.filter((part) => part.from <= part.to);
}

function mergePages<Item extends Timed>(
  one: SortedPage<Item>,
  other: SortedPage<Item>,
  { order, limit }: WantedPage,
): SortedPage<Item> {
  const compare = byTime(order);
  const ends = [endOf(one), endOf(other)].filter((end) => end !== undefined);
  const all = [...one.matches, ...other.matches].sort(compare);
  const matches = all.filter((match) => ends.every((end) => compare(match, end) <= 0)).slice(0, limit);
  return {
    matches,
    isLast: ends.length === 0 && all.length < limit,
    report: addReports(one.report, other.report),
  };
}
