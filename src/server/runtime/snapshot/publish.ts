// Publishes state snapshots while this node writes the archive.
import { type ArchiveWriter } from '../../archive/publish/archive-writer.ts';
import {
  isSnapshotDue,
  publishSnapshot,
  SnapshotTooLarge,
  type SnapshotLimits,
} from '../../archive/snapshots.ts';
import { backoffMs } from '../../../core/base/retry.ts';
import { repeat, sleep } from '../../../core/base/sleep.ts';
import { type BackgroundTask, type NodeContext } from '../node.ts';

const BACKOFF_MS_MAX = 6 * 3_600_000;

export function startSnapshots(
  writer: ArchiveWriter,
  { state, health, duties, logger }: Pick<NodeContext, 'state' | 'health' | 'duties' | 'logger'>,
  everyMs: number,
  limits?: SnapshotLimits,
): BackgroundTask {
  const duty = duties.start('snapshot', everyMs);
  let failures = 0;
  let isTooLarge = false;

  async function round(signal: AbortSignal): Promise<void> {
    const { contents } = writer;
    // Without a claim, there is nothing to publish to. The upload's duty reports a lost one.
    const isDue = contents !== undefined && isSnapshotDue(contents, state.sealed.segmentLength);
    if (!isDue || isTooLarge || !health.status().isStateUsable) {
      duty.succeed(everyMs);
      return;
    }
    try {
      const onProgress = () => duty.advance();
      await publishSnapshot(writer, state, { pollMs: everyMs, signal, limits, onProgress });
      failures = 0;
      duty.succeed(everyMs);
    } catch (error) {
      if (signal.aborted) return;
      if (error instanceof SnapshotTooLarge) {
        isTooLarge = true;
        logger.error(
          { err: error },
          'the state is too large for a state snapshot; this node publishes no more',
        );
        return;
      }
      duty.fail(error);
      logger.warn({ err: health.reportReadError(error) }, 'could not publish a state snapshot');
      await sleep(backoffMs(failures++, { initialMs: everyMs, maxMs: BACKOFF_MS_MAX }), signal);
    }
  }

  return { close: repeat(everyMs, round) };
}
