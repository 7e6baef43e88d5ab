// Flags and helpers shared by the qed cluster commands.
import { type Options } from 'yargs';
import { QedError } from '../../src/base/errors.ts';
import { DEFAULT_DIRECTORY } from './local/layout.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { type ProcessContext } from '../cli/process-context.ts';

export const sharedOptions = {
  dir: { type: 'string', default: DEFAULT_DIRECTORY, describe: 'Directory of the cluster' },
} as const satisfies Record<string, Options>;

/**
 * Turns Ctrl-C into an abort signal so that a drill can restore its nodes. A second Ctrl-C exits
 * immediately.
 */
export function interruption(context: ProcessContext): AbortSignal {
  const controller = new AbortController();
  const interrupt = (): void => {
    if (controller.signal.aborted) process.exit(EXIT_INCOMPLETE);
    controller.abort(new QedError('busy', 'interrupted; all nodes were restored'));
  };
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) {
    process.on(name, interrupt);
    context.defer(() => process.off(name, interrupt));
  }
  return controller.signal;
}

/** The --dir flag to include in suggested commands. */
export function dirFlag(dir: string): string {
  return dir === sharedOptions.dir.default ? '' : ` --dir ${dir}`;
}
