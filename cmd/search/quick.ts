// --quick: the node answers. Matches are verified, but counts and completeness are its word, so the
// verdict is PARTIAL.
import { isUndated } from '../../src/client/display/undated.ts';
import { type QuickSearch, type TimeCounts } from '../../src/client/search/api.ts';
import { TOP_MAX, type TopValues } from '../../src/core/search/wire.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { counted } from '../client/print-events.ts';
import { type Flags } from './flags.ts';
import { collect, countLines, matchLines, type Answer } from './output.ts';
import { HISTOGRAM_BUCKETS, histogramLines } from './histogram.ts';

const SAMPLE_EVENTS = 100;

/** `sample` starts the same search again, for its first matches. */
export function quickAnswer(
  search: QuickSearch,
  sample: (limit: number) => QuickSearch,
  flags: Flags,
  context: ProcessContext,
): Answer {
  const { format = 'text', 'count-by': field, limit = Infinity } = flags;
  const count = async () => Math.min((await search.stats()).count, limit);

  async function histogram(): Promise<TimeCounts> {
    const stats = await search.stats({ buckets: HISTOGRAM_BUCKETS });
    // The node does not count undated events.
    if (flags.time !== 'log' && stats.count > 0) {
      let undated = 0;
      for await (const match of sample(SAMPLE_EVENTS)) if (isUndated(match)) undated++;
      if (undated > 0)
        context.err(`At least ${counted(undated, 'event')} without a time: drawn at the time of logging.`);
    }
    return stats.histogram!;
  }

  async function topValues(name: string): Promise<TopValues> {
    const { by } = await search.stats({ by: [name], top: Math.max(1, Math.min(limit, TOP_MAX)) });
    return { ...by[name]!, values: by[name]!.values.slice(0, limit) };
  }

  async function* valueLines(name: string): AsyncGenerator<string> {
    const counts = await topValues(name);
    const { values, other, isApproximate } = counts;
    yield* countLines(counts, format);
    if (isApproximate)
      context.err('Too many distinct values: counts may be too low, and values absent. Narrow the query.');
    else if (other > 0 && values.length < limit)
      context.err(`Too many distinct values: ${other} occurrences are not listed. Narrow the query.`);
  }

  /**
   * The JSON result has no `count`, so that a script cannot take the node's word for a proven
   * number.
   */
  async function result(): Promise<object> {
    if (flags.count === true) return { reportedCount: await count() };
    if (flags.histogram) return { histogram: await histogram(), reportedCount: search.status.matches };
    const rows = field === undefined ? { events: await collect(search) } : await topValues(field);
    return { ...rows, reportedCount: search.status.matches };
  }

  return {
    async *lines() {
      if (flags.count === true) yield String(await count());
      else if (flags.histogram) yield* histogramLines(await histogram(), format, context.columns);
      else yield* field === undefined ? matchLines(search, flags, context) : valueLines(field);
    },
    async document() {
      const members = await result();
      const { strategy, unsearched, searched, notes, hints } = search.status;
      return { strategy, unsearched, searched, notes, hints, ...members };
    },
    status: () => search.status,
  };
}
