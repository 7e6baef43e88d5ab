// Programs that tests and benchmarks spawn as child processes.
import { join } from 'node:path';

export type ProgramName = 'qed' | 'log-child' | 'store-child' | 'balloon-child';

/** Node arguments for a program. Tests use bundles from bundle-programs.js; benchmarks use dist. */
export function programArgs(name: ProgramName): readonly string[] {
  const bundles = process.env['TEST_PROGRAMS'];
  if (bundles !== undefined) return [join(bundles, `${name}.js`)];
  if (name === 'qed') return [join(import.meta.dirname, '../../../dist/bin/qed.js')];
  return ['--import', 'tsx', join(import.meta.dirname, `${name}.ts`)];
}

/** The program's path. Outside tests, only `qed` runs without a loader. */
export function programPath(name: ProgramName): string {
  return programArgs(name).at(-1)!;
}
