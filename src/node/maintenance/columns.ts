// Builds the columns that searches read. Sealed segments and the open one have a loop each, so that
// the newest events do not wait for a backlog. Columns never take the disk's reserve.
import { logThrottled } from '../../base/logger.ts';
import { repeat, sleep } from '../../base/sleep.ts';
import { RUN_EVENTS } from '../../storage/column-cache/column-builder.ts';
import { isBraked, watchAppends } from '../../storage/column-cache/threads.ts';
import { type DiskReserve } from '../../storage/disk-reserve.ts';
import { DamageError } from '../../storage/sealed/damage.ts';
import { type NodeContext, type Service } from '../node.ts';

const POLL_MS = 250;
const RETRY_MS = 30_000;
/** Less than a run is built only at every so many polls, and only if a scan would be noticed. */
const [SHORT_RUN_POLLS, SHORT_RUN_EVENTS] = [2, 128];

export function columnService(
  { state, logger, now }: Pick<NodeContext, 'state' | 'logger' | 'now'>,
  reserve: Pick<DiskReserve, 'available' | 'bytes'> | undefined,
): Service {
  const { files, builder } = state.columns;
  // With a margin, so that columns never cause appends to be rejected.
  const hasRoom = (bytes: number) => !reserve || reserve.available() >= reserve.bytes + bytes;
  let polls = 0;

  function report(error: unknown, signal: AbortSignal): void {
    // The scrubber reports damage.
    if (!signal.aborted && !(error instanceof DamageError))
      logThrottled(logger, 'warn', 'cannot build search columns; retrying', error);
  }

  async function buildSealed(signal: AbortSignal): Promise<void> {
    try {
      await files.tidy(now(), signal);
      await builder.buildSealed({ signal, hasRoom });
    } catch (error) {
      report(error, signal);
    }
  }

  async function buildOpen(signal: AbortSignal): Promise<void> {
    // At that rate the segment is soon sealed, and built as a whole.
    if (isBraked() || state.isImporting) return;
    try {
      await builder.buildOpen(++polls % SHORT_RUN_POLLS === 0 ? SHORT_RUN_EVENTS : RUN_EVENTS, {
        signal,
        hasRoom,
      });
    } catch (error) {
      report(error, signal);
      await sleep(RETRY_MS, signal);
    }
  }

  return {
    start() {
      const releaseBrake = watchAppends(() => ({ events: state.balloon.size, records: state.count }));
      const retry = () => {
        builder.retryFailed();
        return Promise.resolve();
      };
      const loops = [repeat(POLL_MS, buildSealed), repeat(POLL_MS, buildOpen), repeat(RETRY_MS, retry)];
      return {
        async close() {
          releaseBrake();
          await Promise.all(loops.map((stop) => stop()));
        },
      };
    },
  };
}
