// The lint must catch the mistakes that no test would: a feature that an old browser lacks, and a
// property test that nobody awaits.
import { spawnSync } from 'node:child_process';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../fixtures/temp.ts';
import { loadedBy } from './layers.ts';
import { readSources, ROOT } from './sources.ts';

const run = (cwd: string, tool: string, ...args: string[]): string =>
  spawnSync(join(ROOT, 'node_modules/.bin', tool), args, { cwd, encoding: 'utf8' }).stdout;

/** Runs the work in a project that has one file, `sample.ts`, and the settings of `config`. */
const withSample = (config: string, lines: readonly string[], work: (cwd: string) => void) =>
  withTempDir((cwd) => {
    const settings = { extends: join(ROOT, config), compilerOptions: { rootDir: '.' }, include: ['*.ts'] };
    writeFileSync(join(cwd, 'tsconfig.json'), JSON.stringify(settings));
    writeFileSync(join(cwd, 'package.json'), '{ "type": "module" }');
    writeFileSync(join(cwd, 'sample.ts'), lines.join('\n'));
    symlinkSync(join(ROOT, 'node_modules'), join(cwd, 'node_modules'));
    return Promise.try(work, cwd);
  });

it('refuses what the oldest supported browsers lack, and accepts what they have', () => {
  const lacking = [
    'new Map().getOrInsert(1, 1);',
    'new Uint8Array(1).toHex();',
    'new Set().values().map(String);',
    'new Set().union(new Set());',
    'new ArrayBuffer(1).transfer();',
    'Promise.try(String);',
    "RegExp.escape('');",
    'Error.isError(1);',
    '/(?i:a)b/;',
  ];
  const present = ['Map.groupBy([], String);', 'Array.fromAsync([]);', 'Promise.withResolvers();'];
  return withSample('src/web/tsconfig.json', [...lacking, ...present], (cwd) => {
    const lines = run(cwd, 'tsc').match(/(?<=^sample\.ts\()\d+/gm) ?? [];
    expect([...new Set(lines)].map((line) => [...lacking, ...present][Number(line) - 1])).toEqual(lacking);
  });
});

it('checks every file of the pages and of the client that way, as a part of the lint', () => {
  const sources = readSources();
  const entries = ['scripts/build-web.js', 'scripts/client-bundle.json'].flatMap(
    (script) => readFileSync(join(ROOT, script), 'utf8').match(/\bsrc\/[\w/-]+\.tsx?\b/g) ?? [],
  );
  const { files } = loadedBy(
    entries.filter((file) => file !== 'src/server/api/console-routes.ts'),
    sources,
  );
  expect(files).toContain('src/server/consensus/embedded/driver.ts');
  const checked = new Set(run(ROOT, 'tsc', '-p', 'src/web', '--listFilesOnly').split('\n'));
  expect(files.filter((file) => !checked.has(join(ROOT, file)))).toEqual([]);
  expect(readFileSync(join(ROOT, 'package.json'), 'utf8')).toMatch(/"lint": ".*npm run types:browser/);
});

it('refuses a property test that is not awaited', async () => {
  const lines = ["import * as fc from 'fast-check';", 'fc.assert(fc.property(fc.nat(), () => false));'];
  await withSample('tsconfig.json', lines, (cwd) => {
    const config = join(ROOT, '.oxlintrc.json');
    expect(run(cwd, 'oxlint', '--type-aware', '--config', config, 'sample.ts')).toContain(
      'no-floating-promises',
    );
  });
  // The lint's own advice would silence it, and the property would still go unchecked.
  const silenced = [...readSources()].filter(([, source]) => /\bvoid fc\.\w/.test(source));
  expect(silenced.map(([file]) => file)).toEqual([]);
});
