// Seals full segments in the background.
import { repeat, sleep } from '../../base/sleep.ts';
import { type NodeContext, type Service } from '../node.ts';
import { checkWritableAfter } from '../safety/disk-guard.ts';

const POLL_MS = 250;
const RETRY_MS = 5_000;

export function sealingService(context: NodeContext): Service {
  const { state, health, onEvent } = context;

  async function run(signal: AbortSignal): Promise<void> {
    try {
      await state.sealed.seal(signal);
    } catch (error) {
      if (!signal.aborted) onEvent({ kind: 'seal-failed', error: health.reportReadError(error) });
      await checkWritableAfter(error, context);
      await sleep(RETRY_MS, signal);
    }
  }

  return { start: () => ({ close: repeat(POLL_MS, run) }) };
}
