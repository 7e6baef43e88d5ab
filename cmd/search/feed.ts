// --follow, --cursor and --post: runs a feed, and prints its status.
import { type QedError } from '../../src/base/errors.ts';
import { type SearchStatus } from '../../src/client/search/api.ts';
import { indexNotes } from '../../src/verify/index-reliance.ts';
import { readSeconds, readText } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { type Connection } from '../client/connect.ts';
import { exitWith } from '../client/print.ts';
import { type Cursor } from '../../src/feed/cursor.ts';
import { deliverMatches, type Destination } from '../../src/feed/feed.ts';
import { checkVersions, type Flags, type SearchRequest } from './flags.ts';
import { matchFormat, printer, printStatus } from './output.ts';
import { createPoster, NDJSON } from '../../src/feed/post.ts';

interface Feed extends Connection, SearchRequest {
  readonly cursor: Cursor | undefined;
}

export async function runFeed(feed: Feed, flags: Flags, context: ProcessContext): Promise<void> {
  const { post } = flags;
  if (post !== undefined) return feedTo(await posterOf(post, flags, context), feed, flags, context);
  return feedTo({ ...printer(context), ...matchFormat(flags) }, feed, flags, context);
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
  if (position?.next === undefined) await checkVersions(client, scope, context);
  let unknown = 0;
  let hasNotedIndex = false;
  function onProgress(status: SearchStatus): void {
    // With --follow there is no final verdict to count them.
    if (flags.follow === true && status.unknown > unknown)
      printStatus({ ...status, hints: [] }, flags, context);
    ({ unknown } = status);
    const [note] = indexNotes(status.verdict);
    if (flags.follow !== true || note === undefined || hasNotedIndex) return;
    context.err(`Following; ${note}.`);
    hasNotedIndex = true;
  }
  const status = await deliverMatches(destination, {
    client,
    query,
    scope,
    position,
    limit: flags.limit,
    wantsHistory: (flags.since ?? flags.cursor ?? flags.post) !== undefined,
    follow: flags.follow === true ? errorReporter(context) : undefined,
    onProgress,
  });
  exitWith(status.verdict, flags, context);
  printStatus({ ...status, hints: [] }, flags, context);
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
  const protocol = format === 'otlp' ? (await import('../../src/feed/otlp.ts')).OTLP : NDJSON;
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
