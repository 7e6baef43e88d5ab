// Dispatch and help.
import { readFileSync } from 'node:fs';
import { captureOutput } from '../testutils/fixtures/capture-output.ts';
import { createProcessContext } from './cli/process-context.ts';
import { flatten } from './cli/command-tree.ts';
import { describeCommands, GROUPS, loadCommands, run } from './main.ts';

const names = Object.values(GROUPS).flatMap((group) => Object.keys(group));

it.each(names)('loads only the command %s', async (name) => {
  expect((await loadCommands(name)).map(({ command }) => command.split(' ')[0])).toEqual([name]);
});

it('the help lists each command once, under a heading', async () => {
  const [help = ''] = (await captureOutput(() => run(['--help']))).split('Examples:');
  const listed = Array.from(help.matchAll(/^ {2}qed (\S+) +[A-Z]/gm), ([, name]) => name!);
  expect(listed.sort()).toEqual(names.toSorted());
  expect(help.match(/^.*(?=:$)/gm)).toEqual(Object.keys(GROUPS));
});

it("the help begins with the commands of the README's six steps", () => {
  const readme = readFileSync(new URL('../README.md', import.meta.url), 'utf8');
  const [table] = /^\| Step \| Commands \|\n(?:\|.*\n)+/m.exec(readme)!;
  expect(Array.from(table.matchAll(/`(\w+)`/g), ([, name]) => name)).toEqual(names.slice(0, 10));
});

it("the help's first screen says what qed is, how to try and deploy it, and the everyday commands", async () => {
  const lines = (await captureOutput(() => run(['--help']))).split('\n');
  expect(lines.filter((line) => line.length > 100)).toEqual([]);
  // A terminal of 24 rows and 80 columns wraps the longer lines.
  const screen = lines.flatMap((line) => line.match(/.{1,80}/g) ?? ['']).slice(0, 24);
  const commands = names.slice(0, 10).map((name) => `qed ${name} `);
  for (const text of ['An audit log', 'qed demo', 'docs/guides/production.md', ...commands])
    expect(screen.join('\n')).toContain(text);
});

it('the help loads no command', async () => {
  const loaders = Object.values(GROUPS).flatMap((group) =>
    Object.keys(group).map((name) => jest.spyOn(group, name)),
  );
  try {
    await captureOutput(() => run(['--help']));
    for (const load of loaders) expect(load).not.toHaveBeenCalled();
  } finally {
    jest.restoreAllMocks();
  }
});

it('no flag for seconds is declared as a number, which would reject a unit', async () => {
  const flags = flatten(await describeCommands()).flatMap((command) => command.flags);
  expect(
    flags.filter(({ type, description }) => type === 'number' && /\bseconds|timeout/i.test(description)),
  ).toEqual([]);
});

it('suggests a subcommand instead of running the default one', async () => {
  const lines: unknown[] = [];
  expect(await run(['archive', 'restor'], (line) => lines.push(line))).toBe(64);
  expect(lines.join('\n')).toContain('Did you mean qed archive restore?');
});

it.each([
  ['client add --event --help', 64],
  ['client verify help --vkey x', 64],
  ['client add --event --get-yargs-completions', 64],
  ['client add --json --help', undefined],
  ['client add --event x --no-verify --help', undefined],
  ['client membership --version 3 --help', undefined],
  ['client --help', undefined],
  ['--version', undefined],
  ['version', undefined],
])('succeeds without running a command only if help was requested: %s', async (line, code) => {
  await captureOutput(async () => expect(await run(line.split(' '), () => undefined)).toBe(code));
});

it.each(['', 'relative'])('ignores XDG_CONFIG_HOME="%s"', (value) => {
  const { env } = process;
  process.env = { ...env, XDG_CONFIG_HOME: value };
  const { configHome } = createProcessContext();
  process.env = env;
  expect(configHome).toMatch(/^\/.*\.config$/);
});

it('points to qed status for the list of members', async () => {
  expect(await captureOutput(() => run(['member', '--help']))).toContain('run qed status');
});

it('describes every option of qed start', async () => {
  expect(await captureOutput(() => run(['start', '--help']))).not.toMatch(/^ +--[a-z-]+ *$/m);
});
