// Writes the matches of a search to its output, at least once, in order and without gaps.
import { QedError } from '../../core/base/errors.ts';
import { sleep } from '../../core/base/sleep.ts';
import { type Client } from '../../client/client.ts';
import { type SearchOptions, type SearchStatus } from '../../client/search/api.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { isHeadUnconfirmed, QuietLogError } from '../../core/verify/live/accept-snapshot.ts';
import { Batches, type Receiver } from './batches.ts';
import type { Position } from './cursor.ts';

const RETRY_MS = 1_000;

interface Feed {
  readonly client: Client;
  readonly query: string;
  readonly scope: SearchOptions;
  /** Where the feed resumes, and records its progress. */
  readonly position: Position | undefined;
  /** Whether a new feed starts at the beginning of its scope, instead of the end of the log. */
  readonly wantsHistory: boolean;
  /** A new feed starts with this many of the latest matches. */
  readonly limit: number | undefined;
  /** If given, the feed waits for new events, and passes on the errors that it retries. */
  readonly follow: ((error: QedError) => void) | undefined;
  readonly onProgress: (status: SearchStatus) => void;
}

interface Output<Item> extends Receiver<Item> {
  /** Precedes the matches, unless the feed is resumed. */
  readonly header?: readonly Item[];
  /** A format without a place for the checkpoint ignores it. */
  readonly encode: (match: Match, checkpoint?: string) => Item;
}

/** An item that waits for delivery. A header has no match. */
interface Pending<Item> {
  readonly item: Item;
  readonly match?: Match;
  /** The checkpoint under which the match was verified. It covers the earlier matches too. */
  readonly checkpoint?: string | undefined;
}

export async function deliverMatches<Item>(output: Output<Item>, feed: Feed): Promise<SearchStatus> {
  const { client, query, scope, position, follow } = feed;
  const from = position?.next ?? (await waitForStart(feed));
  // Otherwise a restart before the first delivery would move a relative start.
  await position?.save(from);

  const batches = new Batches(withCheckpoints(output), position?.save);
  let checkpoint: string | undefined;
  function onProgress(status: SearchStatus): void {
    // A search reports each new snapshot before it yields a match from it.
    ({ checkpoint } = status);
    // The cursor also passes events that do not match, so that a restart does not scan them again.
    // Under an unconfirmed tenant key it stays, because the right one could find events there.
    if (status.verdict.notChecked.includes('tenant-key')) batches.flush();
    else batches.flush(Math.max(from, status.searched.to + 1));
    feed.onProgress(status);
  }
  const search = client.search(query, {
    ...scope,
    from,
    // As a filter, it would let a writer keep an event from the feed by backdating it.
    since: undefined,
    order: 'asc',
    notes: false,
    // The cursor would pass for good an event that the tenant's chain omits.
    scan: true,
    onProgress,
    signal: batches.failed,
  });
  try {
    if (position?.next === undefined) for (const item of output.header ?? []) await batches.add({ item });
    for await (const match of follow ? search.follow(follow) : search)
      await batches.add({ item: output.encode(match), match, checkpoint }, match.version + 1);
  } finally {
    await batches.drain();
  }
  return search.status;
}

/**
 * Adds the checkpoint to the last event of a batch, unless this run has already delivered it. The
 * receiver then holds a signed statement that covers all its events, without access to the cursor.
 */
function withCheckpoints<Item>(output: Output<Item>): Receiver<Pending<Item>> {
  let delivered: string | undefined;
  return {
    bytesOf: ({ item }) => output.bytesOf(item),
    async deliver(batch) {
      const items = batch.map(({ item }) => item);
      const { match, checkpoint } = batch.at(-1)!;
      if (match && checkpoint !== delivered) items[items.length - 1] = output.encode(match, checkpoint);
      await output.deliver(items);
      delivered = checkpoint;
    },
  };
}

/** A feed that follows the log waits for a snapshot that is recent and cosigned as required. */
async function waitForStart(feed: Feed): Promise<number> {
  // The feed must not start after the event that ends a quiet time.
  let latestStart = Infinity;
  for (;;) {
    try {
      return Math.max(feed.scope.from ?? 0, Math.min(latestStart, await firstVersion(feed)));
    } catch (error) {
      if (!feed.follow || !isHeadUnconfirmed(error)) throw error;
      if (error instanceof QuietLogError) latestStart = Math.min(latestStart, error.size);
      feed.follow(error);
      await sleep(RETRY_MS);
    }
  }
}

/** Where a feed starts if it is not resumed. Only log time decides, which no writer chooses. */
async function firstVersion({ client, query, scope, limit, wantsHistory }: Feed): Promise<number> {
  const { from = 0, since } = scope;
  if (wantsHistory && (limit ?? since) === undefined) return from;
  try {
    const { version: to } = (await client.snapshot()).snapshot;
    let first = Math.max(from, to + 1);
    if (from > to) return first;
    const history = { ...scope, to, time: 'log', notes: false } as const;
    if (limit === undefined && since !== undefined) {
      const logged = client.search('', { ...history, system: true, order: 'asc', scan: true });
      for await (const { version } of logged) return version;
    }
    if (limit !== undefined && limit > 0)
      for await (const { version } of client.search(query, { ...history, limit })) first = version;
    return first;
  } catch (error) {
    // This response is unsigned, but starting early skips nothing.
    if (error instanceof QedError && error.code === 'log-empty') return from;
    throw error;
  }
}
