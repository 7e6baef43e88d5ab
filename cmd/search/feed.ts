// --follow, --cursor and --post: delivers matches at least once, in order and without gaps.
import { QedError } from '../../src/base/errors.ts';
import { type SearchStatus } from '../../src/client/search/api.ts';
import { indexNotes } from '../../src/verify/index-reliance.ts';
import { readSeconds, readText } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { type Connection } from '../client/connect.ts';
import { exitWith } from '../client/print.ts';
import { Batches, type Deliver } from './batches.ts';
import { type Cursor } from './cursor.ts';
import { checkVersions, type Flags, type SearchRequest } from './flags.ts';
import { matchHeader, matchLine, printer, printStatus } from './output.ts';
import { createPoster } from './post.ts';

interface Feed extends Connection, SearchRequest {
  readonly cursor: Cursor | undefined;
}

export async function runFeed(feed: Feed, flags: Flags, context: ProcessContext): Promise<void> {
  const { client, trust, cursor, query, scope } = feed;
  const { format = flags.post === undefined ? 'text' : 'ndjson', time, system, strict } = flags;
  const deliver = receiverOf(flags, context);
  const tenant = scope.tenant === null ? null : client.tenant;
  const position = cursor?.bind(trust, { query, tenant, time, system, strict }, scope.since);
  const from = position?.next ?? (await firstVersion(feed, flags));
  // Otherwise a restart before the first delivery would move a relative start.
  await position?.save(from);

  const batches = new Batches(deliver, position?.save);
  let unknown = 0;
  let hasNotedIndex = false;
  function onProgress(status: SearchStatus): void {
    // The cursor also passes events that do not match, so that a restart does not scan them again.
    batches.flush(Math.max(from, status.searched.to + 1));
    // With --follow there is no final verdict to count them.
    if (flags.follow === true && status.unknown > unknown)
      printStatus({ ...status, hints: [] }, flags, context);
    ({ unknown } = status);
    const [note] = indexNotes(status.verdict);
    if (flags.follow !== true || note === undefined || hasNotedIndex) return;
    context.err(`Following; ${note}.`);
    hasNotedIndex = true;
  }
  const { since } = position ?? scope;
  const search = client.search(query, {
    ...scope,
    from,
    since,
    order: 'asc',
    notes: false,
    onProgress,
    signal: batches.failed,
  });
  try {
    if (position?.next === undefined) for (const line of matchHeader(format)) await batches.add(line);
    for await (const match of flags.follow === true ? search.follow(errorReporter(context)) : search)
      await batches.add(matchLine(match, format), match.version + 1);
  } finally {
    await batches.drain();
  }
  exitWith(search.status.verdict, flags, context);
  printStatus({ ...search.status, hints: [] }, flags, context);
}

/** Where a feed starts if it is not resumed. */
async function firstVersion({ client, query, scope }: Feed, flags: Flags): Promise<number> {
  await checkVersions(client, scope);
  const { from = 0 } = scope;
  const wantsHistory = (flags.since ?? flags.cursor ?? flags.post) !== undefined;
  if (wantsHistory && flags.limit === undefined) return from;
  const { limit = 0 } = flags;
  try {
    const { version: to } = (await client.snapshot()).snapshot;
    let first = Math.max(from, to + 1);
    if (limit > 0 && from <= to)
      for await (const { version } of client.search(query, { ...scope, to, limit, notes: false }))
        first = version;
    return first;
  } catch (error) {
    // This response is unsigned, but starting early skips nothing.
    if (error instanceof QedError && error.code === 'log-empty') return from;
    throw error;
  }
}

function receiverOf({ post: url, header = [], timeout }: Flags, context: ProcessContext): Deliver {
  if (url === undefined) return printer(context);
  const headers = header.flatMap((one) =>
    one.startsWith('@')
      ? readText(one.slice(1), '--header')
          .trim()
          .split(/[\r\n]+/)
      : one,
  );
  const timeoutMs = readSeconds(timeout, '--timeout');
  return createPoster({ url, headers, timeoutMs, onError: errorReporter(context) });
}

/** Reports connection errors, suppressing consecutive duplicates. */
function errorReporter(context: ProcessContext): (error: QedError) => void {
  let lastMessage = '';
  return ({ message }) => {
    if (message !== lastMessage) context.err(`${message}; retrying, no events will be skipped`);
    lastMessage = message;
  };
}
