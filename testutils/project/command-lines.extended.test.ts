// Every `qed` command line in the documentation, deployment files, examples and help is accepted by
// the real parser. Required flags may be omitted, because the environment can supply them.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Argv } from 'yargs';
import { flatten } from '../../cmd/cli/command-tree.ts';
import { createParser } from '../../cmd/cli/parser.ts';
import { createProcessContext } from '../../cmd/cli/process-context.ts';
import { describeCommands, loadCommands } from '../../cmd/main.ts';
import { reasonOf } from '../../src/core/base/errors.ts';
import { ROOT } from './sources.ts';
import { addCommand } from '../../cmd/cli/command.ts';

/** `qed` where a shell expects a command, or after a wrapper such as `npx` or `kubectl exec`. */
const INVOCATION =
  /(?:^|[$|;&(] ?|\b[A-Z_]+=\S* |\b(?:npx|sudo|do|until|exec(?: \S+)*?) |-- |ExecStart=\S*) *qed +(?=[a-z-])/gm;
const WORD = /^ *((?:"(?:\\.|[^"\\])*"|'[^']*'|\$\([^)]*\)|\{\{.*?\}\}|<[a-z]+>|[^\s"'|;&<>)`])+)/;
const SHELL_BLOCKS = ['', 'sh', 'bash', 'shell', 'console', 'yaml', 'ini', 'text'];

/** The arguments of each invocation, up to the first shell operator or comment. */
function invocationsIn(script: string): string[][] {
  const text = script.replaceAll(/\\\n/g, ' ').replaceAll(/ # .*/g, '');
  return Array.from(text.matchAll(INVOCATION), (match) => {
    const words: string[] = [];
    let rest = text.slice(match.index + match[0].length);
    for (let word; !/^ *(#|\d>)/.test(rest) && (word = WORD.exec(rest)); rest = rest.slice(word[0].length))
      words.push(word[1]!.replaceAll(/["'[\]]/g, ''));
    const isValue = (at: number): boolean => words[at - 1]?.startsWith('-') === true;
    // An ellipsis or a placeholder can stand for a subcommand, and a variable for any arguments.
    const end = words.findIndex((word, at) => /^(…|\.{3}|<[a-z]+>|COMMAND)$/.test(word) && !isValue(at));
    const known = words.filter((word, at) => (end < 0 || at < end) && (isValue(at) || !word.startsWith('$')));
    return known.length === words.length ? words : [...known, '--help'];
  });
}

/** Parses without running. A mention in prose may omit subcommands, arguments and values. */
async function problemWith(args: readonly string[], isMention = false): Promise<string[]> {
  if (args[0] === '--version') return [];
  const isPartial = isMention || args.includes('--help');
  const parser = createParser(args.filter((word) => word !== '--help'));
  const command = parser.command.bind(parser) as (names: string[], ...more: unknown[]) => Argv;
  const same = (): Argv => parser;
  Object.assign(parser, {
    command: (names: string | string[], description: string, builder: unknown) =>
      command(
        [names].flat().map((name) => (isPartial ? name.replaceAll(/<(.*?)>/g, '[$1]') : name)),
        description,
        builder,
      ),
    config: (name: string) => parser.option(name, { type: 'string' }),
    demandOption: same,
    ...(isPartial ? { demandCommand: same, nargs: same, requiresArg: same, implies: same } : {}),
  });
  for (const one of await loadCommands(args[0])) addCommand(parser, one, createProcessContext());
  try {
    await parser.parseAsync();
    return [];
  } catch (error) {
    if (isPartial && reasonOf(error).endsWith(' is empty')) return [];
    return [`qed ${args.join(' ')}: ${reasonOf(error)}`];
  }
}

async function problemsIn(script: string, isMention = false): Promise<string[]> {
  const problems: string[] = [];
  for (const args of invocationsIn(script)) problems.push(...(await problemWith(args, isMention)));
  return problems;
}

async function problemsInMarkdown(page: string): Promise<string[]> {
  const problems: string[] = [];
  const fences = /^ *```(\w*).*\n([^]*?)^ *```/gm;
  for (const [, language = '', script = ''] of page.matchAll(fences))
    if (SHELL_BLOCKS.includes(language)) problems.push(...(await problemsIn(script)));
  for (const [, span = ''] of page.replaceAll(fences, '').matchAll(/`([^`]+)`/g))
    problems.push(...(await problemsIn(span.replaceAll(/\s+/g, ' ').replaceAll('\\|', '|'), true)));
  return problems;
}

function filesBelow(folder: string): string[] {
  return readdirSync(join(ROOT, folder), { withFileTypes: true })
    .filter(({ name }) => !/^(\.|node_modules$|dist$|qed-)/.test(name))
    .flatMap((entry) =>
      entry.isDirectory() ? filesBelow(join(folder, entry.name)) : join(folder, entry.name),
    );
}

const files = filesBelow('');
const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8');

// The specification and the changelog quote format names, such as `qed archive v2`.
const withoutFormats = (text: string): string => text.replaceAll(/\bqed(?: [a-z-]+)+ v\d/g, 'FORMAT');

it.each(files.filter((file) => file.endsWith('.md')))('%s', async (file) => {
  expect(await problemsInMarkdown(withoutFormats(read(file)))).toEqual([]);
});

it.each(files.filter((file) => /^(deploy|examples)\/.*(?<!\.md|\.png|\.webp)$/.test(file)))(
  '%s',
  async (file) => {
    const text = read(file);
    // Compose files and Dockerfiles give only the arguments of the image's entry point.
    const entries = Array.from(
      text.matchAll(/^( *)command: >-?\n((?:\1 .*\n)+)|^(?: *command:|CMD) (\[.*\]|[a-z].*)$/gm),
      ([, , folded, inline]) => `qed ${(folded ?? inline!).replaceAll(/[\s"[\]]+|,(?= )/g, ' ').trim()}`,
    );
    expect(await problemsIn([text, ...entries].join('\n'))).toEqual([]);
  },
);

it('the examples in the help', async () => {
  const lines = flatten(await describeCommands()).flatMap(({ examples }) => examples.map(([line]) => line));
  expect(lines.length).toBeGreaterThan(50);
  expect(await problemsIn(lines.join('\n').replaceAll('$0', 'qed'))).toEqual([]);
});

it.each([
  ['```sh\nnode1$ qed members\n```', 'unknown command members'],
  ['```sh\nkey=$(qed key create a \\\n  --scopes read)\n```', 'unknown flag --scopes'],
  ['```sh\nA=b npx qed search --format xml | head\n```', 'is not one of'],
  ['```sh\nkubectl exec pod -- qed member\n```', 'specify a command'],
  ['Run `qed audit\n--since`.', 'unknown flag --since'],
])('detects the mistake in %j', async (page, problem) => {
  expect(await problemsInMarkdown(page)).toEqual([expect.stringContaining(problem)]);
});
