// qed version: prints the version of qed.
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type CommandNode } from '../cli/command.ts';
import { SUMMARIES } from '../cli/summaries.ts';

/** Set by scripts/build-cli.js. It does not exist when the sources run directly. */
declare const BUILD_ID: string | undefined;
const build = typeof BUILD_ID === 'string' ? `+${BUILD_ID}` : '';

/** The release and the build, such as `qed 1.0.0+5d41402abc`. */
export const software = `qed ${packageVersion(dirname(fileURLToPath(import.meta.url)))}${build}`;

/** Reads the nearest package.json in this or a parent directory. */
function packageVersion(directory: string): string {
  try {
    const content: unknown = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
    if (typeof content === 'object' && content !== null && 'version' in content)
      return String(content.version);
  } catch {
    // Not in this directory.
  }
  const parent = dirname(directory);
  return parent === directory ? 'of an unknown version' : packageVersion(parent);
}

export const versionCommand: CommandNode = {
  command: 'version',
  describe: SUMMARIES.version,
  run: () => console.log(software),
};
