// Answers a request for statistics: the count, top values, a histogram and field names.
import {
  FIELD_NAMES_MAX,
  NOTHING_UNSEARCHED,
  type FieldNames,
  type SearchStats,
  type TopValues,
} from '../../../core/search/wire.ts';
import { PAGE_BYTES } from '../../state/event-page.ts';
import { topValues } from '../../storage/columns/counts.ts';
import { AnswerMerger } from '../../storage/columns/merge.ts';
import { type Counts, type FieldCounts } from '../../storage/columns/question.ts';
import { FieldNotes } from './field-notes.ts';
import {
  addUnsearched,
  openSearch,
  runSteps,
  unsearchedIn,
  type SearchControl,
  type SearchRequest,
  type SearchSource,
} from './run.ts';

/** What to compute besides the count. */
export interface Aggregates {
  /** Distinct fields, and how many values to return for each. */
  readonly by: readonly string[];
  readonly top: number;
  /** The most buckets of the histogram. Undefined for none. */
  readonly buckets: number | undefined;
  readonly listsFields: boolean;
}

export interface StatsSearch extends SearchRequest {
  readonly aggregates: Aggregates;
}

export type FoundStats = Omit<SearchStats, 'at' | 'language'>;

const FIELD_NAMES_BYTES = PAGE_BYTES / 4;

export async function searchStats(
  source: SearchSource,
  request: StatsSearch,
  control: SearchControl,
): Promise<FoundStats> {
  const { top: _, ...asked } = request.aggregates;
  const opened = await openSearch(source, request, control);
  const run = { ...opened, question: { ...opened.question, ...asked } };
  const fields = new FieldNotes(opened);

  async function compute(): Promise<FoundStats> {
    const merger = new AnswerMerger(asked);
    let unsearched = NOTHING_UNSEARCHED;
    await runSteps(run, {
      order: 'desc',
      ask: () => ({ soughtFields: fields.sought() }),
      visit(result) {
        // Only the number of undecided events is needed, and their list has no bound.
        for (const answer of result.answers) merger.add({ ...answer, undecided: [] });
        unsearched = addUnsearched(unsearched, unsearchedIn(result));
        fields.observe(result);
      },
    });
    return { ...statsOf(request.aggregates, merger), unsearched };
  }
  const hasCounters = asked.by.length > 0 || asked.listsFields;
  const stats = await (hasCounters
    ? run.schedule(compute, { lane: 'memory', signal: run.deadline })
    : compute());
  return { ...stats, notes: await fields.notes(stats.count > 0, true) };
}

/** Without a merger, the statistics of no events. */
export function statsOf(aggregates: Aggregates, merger = new AnswerMerger(aggregates)): FoundStats {
  const { by, top, buckets, listsFields } = aggregates;
  const answer = merger.answer();
  return {
    count: answer.count,
    by: Object.fromEntries(by.map((field, i) => [field, topOf(answer.by[i]!, top, PAGE_BYTES / by.length)])),
    histogram: buckets === undefined ? null : merger.histogram(),
    fields: listsFields ? namesOf(answer.fields) : null,
    unsearched: NOTHING_UNSEARCHED,
    notes: [],
  };
}

function topOf(counted: FieldCounts, top: number, bytesMax: number): TopValues {
  const wanted = topValues(counted, top);
  const values = within(bytesMax, wanted);
  const total = counted.counts.reduce((sum, count) => sum + count, counted.dropped);
  return {
    values,
    other: values.reduce((rest, { count }) => rest - count, total),
    missing: counted.missing,
    isApproximate: counted.isApproximate || values.length < wanted.length,
  };
}

function namesOf(counted: Counts): FieldNames {
  const listed = within(FIELD_NAMES_BYTES, topValues(counted, FIELD_NAMES_MAX));
  return {
    names: listed.map(({ value, count }) => ({ name: value, count })),
    isTruncated: counted.isApproximate || listed.length < counted.values.length,
  };
}

/** Leaves out the items that would make the list's JSON longer than this. */
function within<Item>(bytesMax: number, items: readonly Item[]): Item[] {
  let left = bytesMax;
  return items.filter((item) => {
    const bytes = Buffer.byteLength(JSON.stringify(item)) + 1;
    if (bytes > left) return false;
    left -= bytes;
    return true;
  });
}
