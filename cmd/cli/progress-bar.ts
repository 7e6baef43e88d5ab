// A progress bar for work of known size, where standard error is a terminal.
// A default import, because Node detects only some exports of this CommonJS package.
import cliProgress from 'cli-progress';
import { type Print, type ProcessContext } from './process-context.ts';

export function withProgressBar(
  context: Omit<ProcessContext, 'progress'>,
  stream: NodeJS.WritableStream = process.stderr,
): ProcessContext {
  if (!context.isTerminal) return { ...context, progress: () => undefined };
  const bar = new cliProgress.SingleBar({
    format: '{bar} {percentage}% | {value} of {total} {unit}{eta_formatted}',
    // Without an estimate, the library passes a word or '0' instead of a number.
    formatTime: (seconds, ...rest) =>
      Number.isFinite(seconds) ? ` | ${cliProgress.Format.TimeFormat(seconds, ...rest)} left` : '',
    // With counts of nine digits, the line then fits into 80 columns.
    barsize: 20,
    linewrap: true,
    etaBuffer: 100,
    clearOnComplete: true,
    stream,
  });
  const clearing =
    (print: Print): Print =>
    (text, status) => {
      bar.stop();
      print(text, status);
    };
  let shownUnit: string | undefined;
  context.defer(() => bar.stop());
  return {
    ...context,
    out: clearing(context.out),
    err: clearing(context.err),
    progress(done, of, unit = 'events') {
      // Another unit is another step of the work, with its own total and speed.
      if (unit !== shownUnit) bar.stop();
      shownUnit = unit;
      if (bar.isActive) bar.update(done);
      else bar.start(of, done, { unit });
    },
  };
}
