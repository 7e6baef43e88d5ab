// Runs the test scripts of etcd's raft library against the core and requires identical output,
// except for etcd's log lines. The interpreters are cluster-scripts.ts and quorum-scripts.ts.
//
// A block is a command line and perhaps a body, then a line `----`, then the expected output up to
// the next empty line. If the output itself has empty lines, `----` is written twice before and
// after it. Lines before a command that begin with # are comments.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseLine, type Command, type Interpreter } from './script-command.ts';
import { clusterInterpreter } from './cluster-scripts.ts';
import { membershipInterpreter, quorumInterpreter } from './quorum-scripts.ts';

interface Block {
  readonly line: number;
  readonly source: string;
  readonly command: Command;
  readonly expected: string;
}

export interface Difference {
  readonly where: string;
  readonly expected: string;
  readonly actual: string;
}

/** The paths of all scripts in a directory and its subdirectories. */
export function listScripts(directory: string): readonly string[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.txt'))
    .sort();
}

/**
 * The first block whose output is not as expected. Later differences would mostly follow from this
 * one.
 */
export function firstDifference(directory: string, path: string): Difference | undefined {
  const run = interpreterFor(path);
  for (const { line, source, command, expected } of readBlocks(readFileSync(join(directory, path), 'utf8'))) {
    const output = run(command);
    const actual = output === '' || output.endsWith('\n') ? output : `${output}\n`;
    if (actual !== expected) return { where: `${path}:${line} ${source}`, expected, actual };
  }
  return undefined;
}

/** A command that only logs prints `ok`, like any command without output. */
function withoutLogLines(lines: readonly string[]): string {
  const kept = lines.filter((line) => !/^ *(DEBUG|INFO|WARN|ERROR) /.test(line));
  return kept.length === 0 && lines.length > 0 ? 'ok\n' : kept.join('');
}

function interpreterFor(path: string): Interpreter {
  if (path.startsWith('quorum')) return quorumInterpreter();
  return path.startsWith('confchange/') ? membershipInterpreter() : clusterInterpreter();
}

function readBlocks(text: string): readonly Block[] {
  const lines = text.split('\n');
  const blocks: Block[] = [];
  let at = 0;
  while (at < lines.length) {
    const source = lines[at]!.trim();
    at += 1;
    if (source === '' || source.startsWith('#')) continue;
    const line = at;
    const body: string[] = [];
    for (; at < lines.length && lines[at] !== '----'; at += 1) body.push(lines[at]!);
    at += 1;
    const fenced = lines[at] === '----';
    if (fenced) at += 1;
    const expected: string[] = [];
    for (; at < lines.length && !ends(lines, at, fenced); at += 1) expected.push(`${lines[at]!}\n`);
    if (fenced) at += 2;
    blocks.push({
      line,
      source,
      command: { ...parseLine(source), body: body.join('\n').trim() },
      expected: withoutLogLines(expected),
    });
  }
  return blocks;
}

function ends(lines: readonly string[], at: number, fenced: boolean): boolean {
  return fenced ? lines[at] === '----' && lines[at + 1] === '----' : lines[at] === '';
}
