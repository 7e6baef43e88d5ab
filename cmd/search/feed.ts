// --follow, --cursor and --post: delivers matches at least once, in order and without gaps.
import { QedError } from '../../src/base/errors.ts';
import { type Match, type SearchStatus } from '../../src/client/search/api.ts';
import { TENANT_KEY_NOT_CHECKED } from '../../src/verify/checks.ts';
import { indexNotes } from '../../src/verify/index-reliance.ts';
import { readSeconds, readText } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { type Connection } from '../client/connect.ts';
import { exitWith } from '../client/print.ts';
import { Batches, type Receiver } from './batches.ts';
import { type Cursor } from './cursor.ts';
import { checkVersions, type Flags, type SearchRequest } from './flags.ts';
import { matchHeader, matchLine, printer, printStatus } from './output.ts';
import { createPoster, NDJSON } from './post.ts';

interface Feed extends Connection, SearchRequest {
  readonly cursor: Cursor | undefined;
}

interface Destination<Item> extends Receiver<Item> {
  /** Precedes the matches, unless the feed is resumed. */
  readonly header?: readonly Item[];
  readonly encode: (match: Match) => Item;
}

export async function runFeed(feed: Feed, flags: Flags, context: ProcessContext): Promise<void> {
  const { post, format = 'text' } = flags;
  if (post !== undefined) return feedTo(await posterOf(post, flags, context), feed, flags, context);
  const encode = (match: Match): string => matchLine(match, format);
  return feedTo({ ...printer(context), header: matchHeader(format), encode }, feed, flags, context);
}

async function feedTo<Item>(
  destination: Destination<Item>,
  feed: Feed,
  flags: Flags,
  context: ProcessContext,
): Promise<void> {
  const { client, trust, cursor, query, scope } = feed;
  const { time, system, strict } = flags;
  const tenant = scope.tenant === null ? null : client.tenant;
  const position = cursor?.bind(trust, { query, tenant, time, system, strict });
  const from = position?.next ?? (await firstVersion(feed, flags));
  // Otherwise a restart before the first delivery would move a relative start.
  await position?.save(from);

  const batches = new Batches(destination, position?.save);
  let unknown = 0;
  let hasNotedIndex = false;
  function onProgress(status: SearchStatus): void {
    // The cursor also passes events that do not match, so that a restart does not scan them again.
    // Under an unconfirmed tenant key it stays, because the right one could find events there.
    if (status.verdict.notChecked.includes(TENANT_KEY_NOT_CHECKED)) batches.flush();
    else batches.flush(Math.max(from, status.searched.to + 1));
    // With --follow there is no final verdict to count them.
    if (flags.follow === true && status.unknown > unknown)
      printStatus({ ...status, hints: [] }, flags, context);
    ({ unknown } = status);
    const [note] = indexNotes(status.verdict);
    if (flags.follow !== true || note === undefined || hasNotedIndex) return;
    context.err(`Following; ${note}.`);
    hasNotedIndex = true;
  }
  const search = client.search(query, {
    ...scope,
    from,
    // As a filter, it would let a writer keep an event from the feed by backdating it.
    since: undefined,
    order: 'asc',
    notes: false,
    onProgress,
    signal: batches.failed,
  });
  try {
    if (position?.next === undefined) for (const item of destination.header ?? []) await batches.add(item);
    for await (const match of flags.follow === true ? search.follow(errorReporter(context)) : search)
      await batches.add(destination.encode(match), match.version + 1);
  } finally {
    await batches.drain();
  }
  exitWith(search.status.verdict, flags, context);
  printStatus({ ...search.status, hints: [] }, flags, context);
}

/** Where a feed starts if it is not resumed. Only log time decides, which no writer chooses. */
async function firstVersion({ client, query, scope }: Feed, flags: Flags): Promise<number> {
  await checkVersions(client, scope);
  const { from = 0, since } = scope;
  const { limit } = flags;
  const wantsHistory = (flags.since ?? flags.cursor ?? flags.post) !== undefined;
  if (wantsHistory && (limit ?? since) === undefined) return from;
  try {
    const { version: to } = (await client.snapshot()).snapshot;
    let first = Math.max(from, to + 1);
    if (from > to) return first;
    const history = { ...scope, to, time: 'log', notes: false } as const;
    if (limit === undefined && since !== undefined)
      for await (const { version } of client.search('', { ...history, system: true, order: 'asc' }))
        return version;
    if (limit !== undefined && limit > 0)
      for await (const { version } of client.search(query, { ...history, limit })) first = version;
    return first;
  } catch (error) {
    // This response is unsigned, but starting early skips nothing.
    if (error instanceof QedError && error.code === 'log-empty') return from;
    throw error;
  }
}

async function posterOf(url: string, { format, header = [], timeout }: Flags, context: ProcessContext) {
  const headers = header.flatMap((one) =>
    one.startsWith('@')
      ? readText(one.slice(1), '--header')
          .trim()
          .split(/[\r\n]+/)
      : one,
  );
  const timeoutMs = readSeconds(timeout, '--timeout');
  const protocol = format === 'otlp' ? (await import('./otlp.ts')).OTLP : NDJSON;
  const onError = errorReporter(context);
  return createPoster({ url, protocol, headers, timeoutMs, onError, onWarning: (text) => context.err(text) });
}

/** Reports connection errors, suppressing consecutive duplicates. */
function errorReporter(context: ProcessContext): (error: QedError) => void {
  let lastMessage = '';
  return ({ message }) => {
    if (message !== lastMessage) context.err(`${message}; retrying, no events will be skipped`);
    lastMessage = message;
  };
}
