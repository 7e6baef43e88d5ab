// Records --trace events, in memory and in a file.
import { Recorder } from '../consensus/trace/recorder.ts';
import { openTraceFile } from '../consensus/trace/trace-file.ts';
import { type Logger } from '../base/logger.ts';

export type Tracing = Awaited<ReturnType<typeof openTracing>>;

export async function openTracing(
  path: string,
  node: string,
  { now, logger }: { readonly now: () => number; readonly logger: Logger },
) {
  const onFailure = (err: unknown) =>
    logger.warn({ err }, 'cannot write the --trace file; recording stopped');
  const file = await openTraceFile({ path, node, now, onFailure });
  // Use the monotonic clock from here on, so that clock changes have no effect.
  const ahead = now() - file.start - performance.now();
  const recorder = new Recorder({
    node,
    start: file.start,
    now: () => Math.max(0, Math.round((performance.now() + ahead) * 100) / 100),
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
