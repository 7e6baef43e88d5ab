// Flags and helpers shared by the qed cluster commands.
import { type Options } from 'yargs';
import { QedError } from '../../src/base/errors.ts';
import { DEFAULT_DIRECTORY } from './local/layout.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';

export const sharedOptions = {
  dir: { type: 'string', default: DEFAULT_DIRECTORY, describe: 'Directory of the cluster' },
  json: { type: 'boolean', default: false, describe: 'Print JSON' },
} as const satisfies Record<string, Options>;

/**
 * Turns Ctrl-C into an abort signal so that a drill can restore its nodes. A second Ctrl-C exits
 * immediately.
 */
export function interruption(): { readonly signal: AbortSignal; readonly end: () => void } {
  const controller = new AbortController();
  const interrupt = (): void => {
    if (controller.signal.aborted) process.exit(EXIT_INCOMPLETE);
    controller.abort(new QedError('busy', 'interrupted; all nodes were restored'));
  };
  const names = ['SIGINT', 'SIGTERM'] as const;
  for (const name of names) process.on(name, interrupt);
  return {
    signal: controller.signal,
    end() {
      for (const name of names) process.off(name, interrupt);
    },
  };
}

/** The --dir flag to include in suggested commands. */
export function dirFlag(dir: string): string {
  return dir === sharedOptions.dir.default ? '' : ` --dir ${dir}`;
}
