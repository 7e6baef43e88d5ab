// Merges ordered streams of pages by version, holding one page of each.
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { type EventPage } from '../../verify/queries/query.ts';
import { mapConcurrently } from '../../verify/live/map-concurrently.ts';

interface Reader<Page> {
  readonly stream: AsyncGenerator<Page, unknown>;
  page?: Page;
  events: readonly VerifiedEvent[];
}

/**
 * How the streams are read. A `stepwise` merge reads one at a time, and yields an empty page in
 * between, so that its caller can stop after any response.
 */
export type Pace = 'concurrent' | 'stepwise';

/** Yields each version once, with the pages that the events came from. */
export async function* mergePages<Page extends EventPage>(
  streams: readonly AsyncGenerator<Page, unknown>[],
  order: 'asc' | 'desc',
  pace: Pace = 'concurrent',
): AsyncGenerator<EventPage & { readonly pages: readonly Page[] }, void> {
  const rank = ({ version }: VerifiedEvent) => (order === 'asc' ? version : -version);
  let readers = streams.map((stream): Reader<Page> => ({ stream, events: [] }));
  try {
    for (;;) {
      const drained = readers.filter(({ events }) => events.length === 0);
      while (pace === 'stepwise' && drained.length > 1) {
        await refill(drained.shift()!);
        yield { events: [], pages: [] };
      }
      await mapConcurrently(drained, refill);
      readers = readers.filter(({ events }) => events.length > 0);
      if (readers.length === 0) return;
      // The horizon: no later page can have an event that comes before it.
      const horizon = Math.min(...readers.map(({ events }) => rank(events.at(-1)!)));
      const due = readers.filter(({ events }) => rank(events[0]!) <= horizon);
      const events = due
        .flatMap((reader) => reader.events.filter((event) => rank(event) <= horizon))
        .sort((a, b) => rank(a) - rank(b))
        .filter(({ version }, i, sorted) => version !== sorted[i - 1]?.version);
      for (const reader of due) reader.events = reader.events.filter((event) => rank(event) > horizon);
      yield { events, pages: due.map(({ page }) => page!) };
    }
  } finally {
    await Promise.all(streams.map((stream) => stream.return(undefined)));
  }
}

async function refill<Page extends EventPage>(reader: Reader<Page>): Promise<void> {
  while (reader.events.length === 0) {
    const step = await reader.stream.next();
    if (step.done === true) return;
    reader.page = step.value;
    reader.events = step.value.events;
  }
}
