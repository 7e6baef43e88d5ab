// Seals full segments in the background, and settles sealed ones: it brings their files up to date
// after an erasure, a loss or a refilled payload. The archive and eviction wait for both.
import { repeat, sleep } from '../../../core/base/sleep.ts';
import { type Duty } from '../duties.ts';
import { type NodeContext, type Service } from '../node.ts';
import { checkWritableAfter } from '../safety/disk-guard.ts';
import { logThrottled } from '../../../core/base/logger.ts';

const POLL_MS = 250;
const RETRY_MS = 5_000;

export function sealingService(context: NodeContext): Service {
  const { state, health, duties, logger } = context;

  async function run(duty: Duty, signal: AbortSignal): Promise<void> {
    try {
      await state.sealed.seal(signal, () => duty.advance());
      duty.succeed();
    } catch (error) {
      duty.fail(error);
      if (!signal.aborted)
        logThrottled(logger, 'error', 'cannot seal a segment; retrying', health.reportReadError(error));
      await checkWritableAfter(error, context);
      await sleep(RETRY_MS, signal);
    }
  }

  return {
    start() {
      const duty = duties.start('sealing');
      return { close: repeat(POLL_MS, (signal) => run(duty, signal)) };
    },
  };
}
