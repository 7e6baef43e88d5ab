// The default search, which proves that no match is missing.
import { type FieldCounts, type ScanProgress, type Search } from '../../src/client/search/api.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { counted } from '../client/print-events.ts';
import { type Flags } from './flags.ts';
import { collect, countLines, matchLines, noSuchField, type Answer } from './output.ts';
import { writeOutputParts } from '../cli/output-file.ts';

/** Events per second of a complete scan, with a sieve and without. */
const [RATE_MAX, RATE_MIN] = [70_000, 15_000];

/** What to print before a long scan. */
export function scanNotice({ notice, total }: Pick<ScanProgress, 'notice' | 'total'>, flags: Flags): string {
  const [unit, seconds] = total / RATE_MAX < 60 ? ['seconds', 1] : ['minutes', 60];
  const [least, most] = [RATE_MAX, RATE_MIN].map((rate) => Math.round(total / rate / seconds));
  const lines = [notice!, `That takes about ${least} to ${most} ${unit}.`];
  const canBeQuick = flags.save === undefined && !flags.system && !flags.strict;
  if (flags.quick) lines.push('--quick cannot shorten it, because the node cannot answer this search.');
  else if (canBeQuick) lines.push('--quick is much faster: it verifies each match, but not completeness.');
  return lines.join(' ');
}

export function completeAnswer(search: Search, flags: Flags, context: ProcessContext): Answer {
  const { format = 'text', 'count-by': field, limit, save } = flags;

  async function topValues(name: string): Promise<FieldCounts> {
    const counts = await search.countBy(name);
    return { ...counts, values: counts.values.slice(0, limit) };
  }

  async function* valueLines(name: string): AsyncGenerator<string> {
    const counts = await topValues(name);
    const { values, overflow, unreadable } = counts;
    yield* countLines(counts, format);
    if (unreadable > 0)
      context.err(`Not listed: ${counted(unreadable, 'event')} whose payload is absent or truncated.`);
    if (overflow > 0)
      context.err(`Too many distinct values: ${overflow} occurrences are not listed. Narrow the query.`);
    else if (values.length + unreadable === 0 && limit !== 0) context.err(noSuchField(name));
  }

  return {
    async *lines() {
      if (save !== undefined) await writeOutputParts(save, '--save', search.save());
      else if (flags.count === true) yield String(await search.count());
      else yield* field === undefined ? matchLines(search, format) : valueLines(field);
    },
    async document() {
      let result = {};
      if (save !== undefined) await writeOutputParts(save, '--save', search.save());
      else if (flags.count === true) await search.count();
      else result = field === undefined ? { events: await collect(search) } : await topValues(field);
      const { matches: count, unknown, searched, next = null, notes } = search.status;
      return { count, unknown, searched, next, notes, ...result };
    },
    status: () => search.status,
  };
}
