// docs/reference/caveats.md and the three SDKs must agree on the codes of caveats.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CAVEAT_WORDS } from '../../src/client/display/describe-caveat.ts';
import { ROOT } from './sources.ts';

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');

/** The cells of the rows in all tables with this header, without backticks. */
function rowsUnder(header: string): string[][] {
  return read('docs/reference/caveats.md')
    .split('\n\n')
    .filter((block) => block.startsWith(header))
    .flatMap((table) => table.trim().split('\n').slice(2))
    .map((row) =>
      row
        .replaceAll('`', '')
        .split('|')
        .slice(1, -1)
        .map((cell) => cell.trim()),
    );
}

/** The names of the constants in a file, by their code. */
function constantsIn(path: string, pattern: RegExp): Map<string, string> {
  return new Map(Array.from(read(path).matchAll(pattern), ([, name, code]) => [code!, name!]));
}

const codes = Object.keys(CAVEAT_WORDS);

it('says for each code what was not checked, and how to close the gap', () => {
  const rows = rowsUnder('| code | not checked | to close the gap |');
  expect(rows.map(([code]) => code)).toEqual(codes);
  expect(rows.filter(([, gap, remedy]) => !gap || !remedy)).toEqual([]);
  expect(codes.filter((code) => !/^[a-z][a-z-]*$/.test(code))).toEqual([]);
});

it('lists the constants of Go and Python, which are named after codes of TypeScript', () => {
  const rows = rowsUnder('| code | Go | Python |');
  const listed = rows.map(([code]) => code!);
  const inGo = (code: string) => `Caveat-${code}`.replace(/-./g, (start) => start[1]!.toUpperCase());
  const inPython = (code: string) => code.replaceAll('-', '_').toUpperCase();
  expect(listed).not.toEqual([]);
  expect(listed.filter((code) => !codes.includes(code))).toEqual([]);
  expect(rows).toEqual(listed.map((code) => [code, inGo(code), `CaveatCode.${inPython(code)}`]));
  expect(constantsIn('sdk/go/caveats.go', /^\t(\w+) +CaveatCode = "(.*)"$/gm)).toEqual(
    new Map(listed.map((code) => [code, inGo(code)])),
  );
  expect(constantsIn('sdk/python/qed_client/caveats.py', /^ {4}(\w+) = "(.*)"$/gm)).toEqual(
    new Map(listed.map((code) => [code, inPython(code)])),
  );
});
