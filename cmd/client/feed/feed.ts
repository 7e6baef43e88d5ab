// Delivers a stream of verified events in batches: at least once, in order and without gaps.
import { QedError } from '../../../src/base/errors.ts';
import { sleep } from '../../../src/base/sleep.ts';
import { type LoggedEvent } from '../../../src/verify/logged-event.ts';

const BATCH_EVENTS_MAX = 500;
/** A larger event is sent alone. */
const BATCH_BYTES_MAX = 1_000_000;

/** Resolves once the receiver has accepted all lines. */
export type Deliver = (lines: readonly string[]) => Promise<void>;

export interface FeedOptions {
  readonly format: (event: LoggedEvent) => string;
  readonly deliver: Deliver;
  /** Called after each delivery with the version to resume from. */
  readonly save: ((next: number) => Promise<void>) | undefined;
  /** The version of a withheld event that may match, and so is not in the stream. */
  readonly withheldAt: () => number | undefined;
}

export async function runFeed(
  events: AsyncIterator<LoggedEvent, void>,
  { format, deliver, save, withheldAt }: FeedOptions,
): Promise<void> {
  const lines: string[] = [];
  let [bytes, next] = [0, 0];
  /** The events of a page arrive without I/O, so a timer marks its end. */
  let pageEnd: Promise<'idle'> | undefined;
  async function flush(): Promise<void> {
    if (lines.length === 0) return;
    await deliver(lines.splice(0));
    await save?.(next);
    [bytes, pageEnd] = [0, undefined];
  }
  for (;;) {
    const pending = events.next();
    if (pageEnd && (await Promise.race([pending, pageEnd])) === 'idle') await flush();
    const { done, value: event } = await pending;
    const stop = Math.min(withheldAt() ?? Infinity, event?.payload === 'withheld' ? event.version : Infinity);
    if (done === true && stop === Infinity) return flush();
    if (done === true || event.version >= stop) {
      await flush();
      throw new QedError(
        'payload-withheld',
        `the feed stopped at version ${stop}: the log withheld its payload`,
        {
          hint: 'All earlier events were delivered. Resume from a node that has the payload.',
        },
      );
    }
    const line = format(event);
    const size = Buffer.byteLength(line) + 1;
    if (lines.length === BATCH_EVENTS_MAX || bytes + size > BATCH_BYTES_MAX) await flush();
    lines.push(line);
    [bytes, next] = [bytes + size, event.version + 1];
    pageEnd ??= sleep(0).then(() => 'idle');
  }
}
