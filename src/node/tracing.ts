// Records --trace events, in memory and in a file.
import { type QedError } from '../base/errors.ts';
import { Recorder } from '../consensus/trace/recorder.ts';
import { openTraceFile } from '../consensus/trace/trace-file.ts';

export interface TracingOptions {
  readonly path: string;
  readonly nodeId: string;
  /** Milliseconds since 1970. */
  readonly now: () => number;
  /** Called once if writing the file fails. Live tracing continues. */
  readonly onFailure: (error: QedError) => void;
}

export interface Tracing {
  readonly recorder: Recorder;
  readonly close: () => Promise<void>;
}

export async function openTracing({ path, nodeId: node, now, onFailure }: TracingOptions): Promise<Tracing> {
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
    async close() {
      recorder.record({ kind: 'life', at: recorder.now(), node, is: 'down' });
      await file.close();
    },
  };
}
