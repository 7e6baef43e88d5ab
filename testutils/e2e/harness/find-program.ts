// Finds third-party test tools on PATH and in Go's bin directories.
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { delimiter, join } from 'node:path';
import { itUnless, type Test } from '../../fixtures/prerequisites.ts';

const goDirectories = [
  process.env['GOBIN'] ?? '',
  join(process.env['GOPATH'] ?? join(homedir(), 'go'), 'bin'),
];

/** The path of a program, or undefined where it is not installed. */
export function findProgram(name: string, where: 'anywhere' | 'go' = 'anywhere'): string | undefined {
  // Tessera's fsck has the name of a system program.
  const directories =
    where === 'go' ? goDirectories : [...(process.env['PATH'] ?? '').split(delimiter), ...goDirectories];
  return directories.map((directory) => join(directory, name)).find((path) => existsSync(path));
}

/** Returns `it` if the program is installed; otherwise skips with an install hint. */
export function itWith(name: string, how: string): Test {
  return itUnless(findProgram(name) === undefined && `there is no ${name}: ${how}`);
}
