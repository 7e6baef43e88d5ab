// A progress bar for work of known size, where standard error is a terminal.
import { type ProcessContext } from './process-context.ts';

export interface ProgressBar {
  readonly update: (done: number, of: number) => void;
  /** Clears the bar until the next update. */
  readonly stop: () => void;
}

export async function openProgressBar(context: ProcessContext, what: string): Promise<ProgressBar> {
  if (!context.isTerminal) return { update: () => undefined, stop: () => undefined };
  const { SingleBar } = await import('cli-progress');
  const format = `{bar} {percentage}% | {value} of {total} ${what} | {eta_formatted} left`;
  const bar = new SingleBar({ format, linewrap: true, etaBuffer: 100, clearOnComplete: true });
  let isStarted = false;
  return {
    update(done, of) {
      if (!isStarted) bar.start(of, done);
      isStarted = true;
      bar.update(done);
    },
    stop() {
      bar.stop();
      isStarted = false;
    },
  };
}
