// --follow and --cursor: prints the matches in log order, and then their status.
import { type QedError } from '../../src/core/base/errors.ts';
import { type SearchStatus } from '../../src/client/search/api.ts';
import { indexNotes } from '../../src/core/verify/index-reliance.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { type Connection } from '../client/connect.ts';
import { exitWith } from '../client/print.ts';
import { type Cursor } from '../../src/delivery/feed/cursor.ts';
import { deliverMatches } from '../../src/delivery/feed/follow.ts';
import { checkVersions, type Flags, type SearchRequest } from './flags.ts';
import { matchFormat, printer, printStatus } from './output.ts';

interface Feed extends Connection, SearchRequest {
  readonly cursor: Cursor | undefined;
}

export async function runFeed(feed: Feed, flags: Flags, context: ProcessContext): Promise<void> {
  const output = { ...printer(context), ...matchFormat(flags) };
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
  const status = await deliverMatches(output, {
    client,
    query,
    scope,
    position,
    limit: flags.limit,
    wantsHistory: (flags.since ?? flags.cursor) !== undefined,
    follow: flags.follow === true ? errorReporter(context) : undefined,
    onProgress,
  });
  exitWith(status.verdict, flags, context);
  printStatus({ ...status, hints: [] }, flags, context);
}

/** Reports connection errors, suppressing consecutive duplicates. */
function errorReporter(context: ProcessContext): (error: QedError) => void {
  let last = '';
  return ({ code, message }) => {
    // The message for a stale snapshot changes with its age.
    const cause = code === 'head-stale' ? code : message;
    if (cause !== last) context.err(`${message}; retrying, no events will be skipped`);
    last = cause;
  };
}
