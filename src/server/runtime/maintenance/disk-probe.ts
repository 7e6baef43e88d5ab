// Writes and syncs a small file twice a minute. An idle node writes nothing else, so it would find
// a frozen or read-only disk only at its next append.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { waitAtMost } from '../../../core/base/clock.ts';
import { QedError, reasonOf } from '../../../core/base/errors.ts';
import { logThrottled } from '../../../core/base/logger.ts';
import { repeat } from '../../../core/base/sleep.ts';
import { type NodeContext, type Service } from '../node.ts';

const PROBE_FILE = 'probe';
const PROBE_MS = 30_000;
const POLL_MS = 1_000;
/** A write to a frozen disk cannot be cancelled. */
const CLOSE_MS = 2_000;

export async function probeDirectory(path: string): Promise<void> {
  const file = join(path, PROBE_FILE);
  await writeFile(file, 'qed writes this file to check its disk.\n', { mode: 0o600, flush: true }).catch(
    (cause: unknown) => {
      throw new QedError('store-failed', `cannot write ${file}: ${reasonOf(cause)}`, { cause });
    },
  );
}

export function diskProbeService(context: NodeContext, probe: () => Promise<void>): Service {
  const { duties, logger, monotonic = () => performance.now() } = context;
  return {
    start() {
      const duty = duties.start('disk');
      // Opening the node has just written to the disk.
      duty.succeed(PROBE_MS);
      let dueAt = monotonic() + PROBE_MS;
      const stop = repeat(POLL_MS, async () => {
        if (monotonic() < dueAt) return;
        try {
          await probe();
          dueAt = monotonic() + PROBE_MS;
          duty.succeed(PROBE_MS);
        } catch (error) {
          duty.fail(error);
          logThrottled(logger, 'error', 'the probe of the disk has failed; retrying', error);
        }
      });
      return { close: () => waitAtMost(CLOSE_MS, stop()) };
    },
  };
}
