// The default search, which proves that no match is missing.
import { type FieldCounts, type Search, type TimeCounts } from '../../src/client/search/api.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { counted } from '../client/print-events.ts';
import { type Flags } from './flags.ts';
import { collect, countLines, matchLines, type Answer } from './output.ts';
import { saveProofParts } from '../client/save-proof.ts';
import { HISTOGRAM_BUCKETS, histogramLines } from './histogram.ts';

export function completeAnswer(search: Search, flags: Flags, context: ProcessContext): Answer {
  const { format = 'text', 'count-by': field, limit, save } = flags;

  async function topValues(name: string): Promise<FieldCounts> {
    const counts = await search.countBy(name);
    return { ...counts, values: counts.values.slice(0, limit) };
  }

  async function* valueLines(name: string): AsyncGenerator<string> {
    const counts = await topValues(name);
    const { overflow, unreadable } = counts;
    yield* countLines(counts, format);
    if (unreadable > 0)
      context.err(`Not listed: ${counted(unreadable, 'event')} whose payload is absent or truncated.`);
    if (overflow > 0)
      context.err(`Too many distinct values: ${overflow} occurrences are not listed. Narrow the query.`);
  }

  async function histogram(): Promise<TimeCounts> {
    const times = await search.histogram(HISTOGRAM_BUCKETS);
    const omitted = times.buckets.reduce((rest, { count }) => rest - count, search.status.matches);
    if (omitted > 0)
      context.err(`Not drawn: ${counted(omitted, 'event')} whose time was erased or has expired.`);
    return times;
  }

  return {
    async *lines() {
      if (save !== undefined) await saveProofParts(save, search.save());
      else if (flags.count === true) yield String(await search.count());
      else if (flags.histogram) yield* histogramLines(await histogram(), format, context.columns);
      else yield* field === undefined ? matchLines(search, flags, context) : valueLines(field);
    },
    async document() {
      let result = {};
      if (save !== undefined) await saveProofParts(save, search.save());
      else if (flags.count === true) await search.count();
      else if (flags.histogram) result = { histogram: await histogram() };
      else result = field === undefined ? { events: await collect(search) } : await topValues(field);
      const { matches: count, unknown, searched, next = null, saved, notes, hints } = search.status;
      return { count, unknown, searched, next, saved, notes, hints, ...result };
    },
    status: () => search.status,
  };
}
