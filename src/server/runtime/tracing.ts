// Records --trace events, in memory and in a file.
import { Recorder } from '../consensus/trace/recorder.ts';
import { openTraceFile } from '../consensus/trace/trace-file.ts';
import { type Logger } from '../../core/base/logger.ts';

export interface Tracing {
  readonly recorder: Recorder;
  readonly close: () => Promise<void>;
}

/** Monotonic, and finer than `Date.now`: a local message takes less than a millisecond. */
const now = (): number => performance.timeOrigin + performance.now();

export async function openTracing(path: string, node: string, logger: Logger): Promise<Tracing> {
  const onFailure = (err: unknown) =>
    logger.warn({ err }, 'cannot write the --trace file; recording stopped');
  const file = await openTraceFile({ path, node, now, onFailure });
  const recorder = new Recorder({
    node,
    start: file.start,
    now: () => Math.max(0, Math.round((now() - file.start) * 100) / 100),
    onEvent: file.add,
  });
  return {
    recorder,
    close: async () => {
      recorder.record({ kind: 'life', at: recorder.now(), node, is: 'down' });
      await file.close();
    },
  };
}
