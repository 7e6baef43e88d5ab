// qed search: lists, counts, saves or follows the events that match a query.
import { type Client } from '../../src/client/client.ts';
import {
  type FieldCounts,
  type QuickSearch,
  type QuickStatus,
  type Search,
  type SearchStatus,
} from '../../src/client/search/api.ts';
import { formatJson, type Command } from '../cli/command.ts';
import { usage } from '../cli/flags.ts';
import { writeOutputParts } from '../cli/output-file.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { connect } from '../client/connect.ts';
import { counted } from '../client/print-events.ts';
import { exitWith, verdictJson } from '../client/print.ts';
import { checkReplaceable } from '../client/save-proof.ts';
import { Batches } from './batches.ts';
import { runFeed } from './feed.ts';
import { checkVersions, isFeed, options, readRequest, type Flags, type SearchRequest } from './flags.ts';
import { countLines, matchHeader, matchLine, printer, printNotes, printStatus } from './output.ts';
import { concludeQuick, scanNotice } from './quick.ts';

/** One JSON document is built in memory. The other formats stream. */
const JSON_BYTES_MAX = 64 * 2 ** 20;

type AnySearch = Search | QuickSearch;

export const searchCommand: Command<typeof options> = {
  command: 'search [query..]',
  describe: 'Search, count, export or follow events, with proofs',
  options,
  examples: [
    [`$0 search '"failed password" -root' --since 1h`, 'a phrase without a word, in the last hour'],
    [`$0 search 'errorCode:*' --count-by eventName`, 'the most frequent values of a field'],
    ['$0 search denied --sort time --order asc -n 10', 'the ten earliest, by their own timestamps'],
    [`$0 search '"not authorized"' --quick`, 'verified matches at once, without a proof that they are all'],
    ['$0 search user:alice --format csv', 'for a spreadsheet'],
    ['$0 search --tenant acme --save acme.ndjson', 'for offline verification'],
    ['$0 search payment --from s3://audit/log --trust log.pub', 'in an archive, without a node'],
    ['$0 search -f --cursor siem.cursor --post URL', 'deliver every event to a SIEM'],
    ['$0 search -f --cursor otlp.cursor --format otlp --post URL/v1/logs', 'or to an OpenTelemetry receiver'],
  ],
  async run(flags, context) {
    const request = readRequest(flags, context.now());
    if (flags.save !== undefined) checkReplaceable(flags.save);
    if (flags.from === undefined) return searchEndpoint(request, flags, context);
    const { searchArchive } = await import('./from-archive.ts');
    return searchArchive(flags.from, flags, context, (...local) => searchEndpoint(request, ...local));
  },
};

/** `uncompared` is what an archive leaves unchecked against the stored head. */
async function searchEndpoint(
  request: SearchRequest,
  flags: Flags,
  context: ProcessContext,
  uncompared: readonly string[] = [],
): Promise<void> {
  // Its schema library takes as long to load as a short search.
  const cursor =
    flags.cursor === undefined ? undefined : (await import('./cursor.ts')).openCursor(flags.cursor);
  // A feed stops at an event that it cannot verify, because it would never return to it.
  const connection = await connect(flags, context, { allowIncomplete: !isFeed(flags) }, cursor);
  if (isFeed(flags)) await runFeed({ ...connection, ...request, cursor }, flags, context);
  else await searchOnce(connection.client, request, flags, context, uncompared);
}

async function searchOnce(
  client: Client,
  { query, scope }: SearchRequest,
  flags: Flags,
  context: ProcessContext,
  uncompared: readonly string[],
): Promise<void> {
  await checkVersions(client, scope);
  const output = new Batches(printer(context));
  let isLong = false;
  function onProgress({ notice, read, total }: SearchStatus | QuickStatus): void {
    output.flush();
    if (notice !== undefined && !isLong && !flags.json)
      context.err(scanNotice({ notice, total }, query, flags));
    isLong ||= notice !== undefined;
    if (isLong) context.progress(read, total);
  }
  const limit = flags['count-by'] === undefined ? flags.limit : undefined;
  const { order = flags.save === undefined ? 'desc' : 'asc' } = flags;
  const settings = { ...scope, limit, sort: flags.sort, order, onProgress, signal: output.failed };
  const search = flags.quick ? client.quickSearch(query, settings) : client.search(query, settings);
  try {
    if (flags.save !== undefined && 'save' in search)
      await writeOutputParts(flags.save, '--save', search.save());
    if (flags.json) await output.add(await resultDocument(search, flags, uncompared));
    else if (flags.save === undefined)
      for await (const line of resultLines(search, flags, context)) await output.add(line);
  } finally {
    await output.drain();
  }
  const status = statusOf(search, uncompared);
  if ('atLeast' in status) concludeQuick(status, flags, context);
  else {
    exitWith(status.verdict, flags, context);
    if (flags.json) printNotes(status.notes, context);
    else printStatus(status, flags, context);
  }
}

/** The summary repeats these limits, because the verdict's list is printed only with --verbose. */
function statusOf({ status }: AnySearch, uncompared: readonly string[]): SearchStatus | QuickStatus {
  const verdict = { ...status.verdict, notChecked: [...uncompared, ...status.verdict.notChecked] };
  const summary = [status.summary, ...uncompared].join('; not checked: ');
  return Object.assign({}, status, { verdict, summary });
}

async function* resultLines(
  search: AnySearch,
  flags: Flags,
  context: ProcessContext,
): AsyncGenerator<string> {
  const { format = 'text', 'count-by': field } = flags;
  if (flags.count === true) {
    const count = await search.count();
    yield String(typeof count === 'number' ? count : count.atLeast);
  } else if (field === undefined) {
    yield* matchHeader(format);
    for await (const match of search) yield matchLine(match, format);
  } else {
    const counts = await topValues(search, field, flags);
    const { values, overflow, unreadable } = counts;
    yield* countLines(counts, format);
    if (unreadable > 0)
      context.err(`Not listed: ${counted(unreadable, 'event')} whose payload is absent or truncated.`);
    if (overflow > 0)
      context.err(`Too many distinct values: ${overflow} occurrences are not listed. Narrow the query.`);
    else if (values.length + unreadable === 0 && flags.limit !== 0)
      context.err(`No match has the field ${JSON.stringify(field)}.`);
  }
}

async function topValues(search: AnySearch, field: string, { limit }: Flags): Promise<FieldCounts> {
  const result = await search.countBy(field);
  const counts = 'atLeast' in result ? result.atLeast : result;
  return { ...counts, values: counts.values.slice(0, limit) };
}

async function resultDocument(
  search: AnySearch,
  flags: Flags,
  uncompared: readonly string[],
): Promise<string> {
  let result = {};
  if (flags.count === true) await search.count();
  else if (flags['count-by'] !== undefined) result = await topValues(search, flags['count-by'], flags);
  else if (flags.save === undefined) result = { events: await collect(search) };
  const status = statusOf(search, uncompared);
  const { verdict, searched, next = null } = status;
  if ('atLeast' in status) {
    // It has no `count`, so that a script cannot read a lower bound as one.
    const { atLeast, isEachMatchVerified } = status;
    return formatJson({ ...verdictJson(verdict), isEachMatchVerified, atLeast, searched, next, ...result });
  }
  const { matches: count, unknown, notes } = status;
  return formatJson({ ...verdictJson(verdict), count, unknown, searched, next, notes, ...result });
}

async function collect(search: AnySearch): Promise<object[]> {
  const events: object[] = [];
  let bytes = 0;
  for await (const match of search) {
    bytes += JSON.stringify(match).length;
    if (bytes > JSON_BYTES_MAX)
      throw usage('the result is too large for --json', { hint: 'Use --format ndjson, or --limit.' });
    events.push(match);
  }
  return events;
}
