// "What to audit" in SECURITY.md must list all that the verifier loads. UPDATE_DOCS=1 updates its
// sizes.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { loadedBy } from './layers.ts';
import { readSources, ROOT } from './sources.ts';

const PAGE = join(ROOT, 'SECURITY.md');
/** The sizes may be this far off, so that not every change to the verifier edits the page. */
const TOLERANCE = 0.1;
const ROUNDED_LINES = 50;

const sources = readSources();
const readSection = () => readFileSync(PAGE, 'utf8').split('\n## What to audit\n')[1]!.split('\n## ')[0]!;
const quotedIn = (text: string) => Array.from(text.matchAll(/`([^`]+)`/g), ([, quoted]) => quoted!);
const cellsOf = (row: string) =>
  row
    .split('|')
    .slice(1, -1)
    .map((cell) => cell.trim());
const rowsOf = (start: RegExp) =>
  readSection()
    .split('\n')
    .filter((line) => start.test(line));

/** The verdicts, one for each column of sizes: a receipt, a saved file and a complete search. */
const verdicts = rowsOf(/^\| A /).map((row) => {
  const [name, entries, packages] = cellsOf(row);
  return {
    name: name!,
    entries: quotedIn(entries!),
    listedPackages: quotedIn(packages!),
    ...loadedBy(quotedIn(entries!), sources),
  };
});
const folders = rowsOf(/^\| `src/).map((row) => quotedIn(row)[0]!);

/** The innermost listed folder that has the file. */
function folderOf(file: string): string | undefined {
  return folders.filter((folder) => file.startsWith(`${folder}/`)).sort((a, b) => b.length - a.length)[0];
}

/** The lines that each verdict loads from the folder of a row, or from all of them. */
function linesOf(row: string): number[] {
  const [folder] = quotedIn(cellsOf(row)[0]!);
  return verdicts.map(({ files }) =>
    files
      .filter((file) => folder === undefined || folderOf(file) === folder)
      .reduce((sum, file) => sum + sources.get(file)!.split('\n').length - 1, 0),
  );
}

const SIZED_ROW = /^\| (`src|Total)/;

if (process.env['UPDATE_DOCS'] === '1') {
  const format = (lines: number) =>
    lines === 0 ? '' : (Math.max(1, Math.round(lines / ROUNDED_LINES)) * ROUNDED_LINES).toLocaleString('en');
  const update = (row: string) =>
    `| ${[...cellsOf(row).slice(0, 2), ...linesOf(row).map(format)].join(' | ')} |`;
  const lines = readFileSync(PAGE, 'utf8').split('\n');
  writeFileSync(PAGE, lines.map((line) => (SIZED_ROW.test(line) ? update(line) : line)).join('\n'));
}

it('names three verdicts, and only files that exist', () => {
  expect(verdicts).toHaveLength(3);
  expect(quotedIn(readSection()).filter((name) => name.endsWith('.ts') && !sources.has(name))).toEqual([]);
});

it.each(verdicts)(
  '$name loads only the listed folders and packages',
  ({ files, packages, listedPackages }) => {
    expect(files.filter((file) => folderOf(file) === undefined)).toEqual([]);
    expect(packages).toEqual(listedPackages);
  },
);

const loaded = [...new Set(verdicts.flatMap(({ files }) => files))];
const filesWith = (pattern: RegExp, files: readonly string[]) =>
  files.filter((file) => pattern.test(sources.get(file)!));

it('loads no clock, timer or network access, and makes verdicts in one place', () => {
  const ambient = /Date\.now|new Date\(\)|performance\.now|set(Timeout|Interval)\(|[^.\w]fetch\(/;
  expect(filesWith(ambient, loaded)).toEqual([]);
  expect(filesWith(/decideVerdict\(/, loaded)).toEqual(['src/core/verify/checks.ts']);
});

it('names each file of the client that drives the verifier, and the primitives of the command line', () => {
  const client = [...sources.keys()].filter((file) => /^src\/client\/.*(?<!\.test)\.ts$/.test(file));
  const drivers = filesWith(/\b(SearchRun|acceptReceipt|openFile|openVerifier)\b/, client);
  const primitives = filesWith(/@chainsafe\/hashtree'/, ['src/core/crypto/hash-node.ts']);
  const named = quotedIn(readSection());
  expect([...drivers, ...primitives].filter((file) => !named.includes(file))).toEqual([]);
});

it('lists no folder without need, and gives the size of each', () => {
  const wrong = rowsOf(SIZED_ROW).filter((row) => {
    const actual = linesOf(row);
    const listed = cellsOf(row)
      .slice(2)
      .map((cell) => Number(cell.replace(',', '')));
    const isOff = (lines: number, i: number) =>
      (lines === 0) !== (listed[i] === 0) ||
      Math.abs(lines - listed[i]!) > Math.max(ROUNDED_LINES, lines * TOLERANCE);
    return actual.every((lines) => lines === 0) || actual.some(isOff);
  });
  expect(wrong).toEqual([]);
});
