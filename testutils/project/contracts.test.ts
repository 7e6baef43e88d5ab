// Where folders meet, an interface states what callers may rely on. A type that is inferred from
// its factory states nothing, and exposes whatever the factory happens to return.
import { dirname, join } from 'node:path/posix';
import { folderOf } from './layers.ts';
import { readSources } from './sources.ts';

const INFERRED_MAX = 20;
const FOLDER_FILES_MAX = 25;
/** The write path, startup and recovery. Everything else takes a part, such as `StateReader`. */
const STATE_MACHINE_FILES_MAX = 20;

const INFERRED = /^export type (\w+)\b[^;]*?\bReturnType<\s*typeof\b/gm;
const IMPORT = /^(?:import|export) (?:type )?\{([^}]*)\} from '(\.[^']+)'/gm;

type Sources = ReadonlyMap<string, string>;

/** The inferred types, each as `file#Name`. */
function inferredTypes(sources: Sources): string[] {
  return [...sources].flatMap(([file, source]) =>
    Array.from(source.matchAll(INFERRED), ([, name]) => `${file}#${name}`),
  );
}

function crossings(sources: Sources): string[] {
  const inferred = new Set(inferredTypes(sources));
  return [...sources].flatMap(([file, source]) =>
    [...source.matchAll(IMPORT)].flatMap(([, names, from]) => {
      const target = join(dirname(file), from!);
      if (folderOf(target) === folderOf(file)) return [];
      const imported = (names!.match(/\w+/g) ?? []).map((name) => `${target}#${name}`);
      return imported.filter((type) => inferred.has(type)).map((type) => `${file} imports ${type}`);
    }),
  );
}

const sources = readSources();
const productFiles = [...sources.keys()].filter((file) =>
  /^(src|agents|cmd)\/(?!.*\.(test|suite)\.ts$)/.test(file),
);

it(`exports at most ${INFERRED_MAX} types that are inferred from a function`, () => {
  const inferred = inferredTypes(sources);
  expect(inferred.length > INFERRED_MAX ? inferred : []).toEqual([]);
});

it('imports no inferred type from another top-level folder', () => {
  expect(crossings(sources)).toEqual([]);
});

it('finds an inferred type in another folder, but not an interface or a use within the folder', () => {
  const sample = new Map([
    ['src/a/x.ts', 'export type X =\n  Awaited<ReturnType<typeof openX>>;\nexport type Y = 1;'],
    ['src/a/inner/user.ts', "import { type X } from '../x.ts';"],
    ['src/b/user.ts', "import {\n  openX,\n  type X,\n  type Y,\n} from '../a/x.ts';"],
  ]);
  expect(crossings(sample)).toEqual(['src/b/user.ts imports src/a/x.ts#X']);
});

it(`has at most ${FOLDER_FILES_MAX} product files in a folder`, () => {
  const counts = new Map<string, number>();
  for (const file of productFiles) counts.set(dirname(file), (counts.get(dirname(file)) ?? 0) + 1);
  expect([...counts].filter(([, count]) => count > FOLDER_FILES_MAX)).toEqual([]);
});

it(`names the whole state machine in at most ${STATE_MACHINE_FILES_MAX} product files`, () => {
  const files = productFiles.filter((file) => /\bStateMachine\b/.test(sources.get(file)!));
  expect(files).toContain('src/server/runtime/write/pipeline.ts');
  expect(files.length > STATE_MACHINE_FILES_MAX ? files : []).toEqual([]);
});
