// Flags and helpers shared by the qed cluster commands.
import { type Options } from 'yargs';
import { DEFAULT_DIRECTORY } from './local/layout.ts';

export const sharedOptions = {
  dir: { type: 'string', default: DEFAULT_DIRECTORY, describe: 'Directory of the cluster' },
} as const satisfies Record<string, Options>;

/** The --dir flag to include in suggested commands. */
export function dirFlag(dir: string): string {
  return dir === sharedOptions.dir.default ? '' : ` --dir ${dir}`;
}
