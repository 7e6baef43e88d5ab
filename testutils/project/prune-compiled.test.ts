// The build leaves no output of deleted sources.
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { withTempDir } from '../fixtures/temp.ts';

const SCRIPT = join(import.meta.dirname, '../../scripts/prune-compiled.js');
const compiled = (name: string) => ['d.ts', 'js', 'js.map'].map((ending) => `dist/src/${name}.${ending}`);

it('removes the output of deleted sources and folders, and nothing else', () =>
  withTempDir((root) => {
    const kept = ['dist/release/qed.js', ...compiled('kept')];
    for (const path of ['src/kept.ts', ...kept, ...compiled('deleted'), ...compiled('moved/kept')]) {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), '');
    }
    writeFileSync(join(root, 'tsconfig.build.json'), '{ "include": ["src"] }');
    execFileSync(process.execPath, [SCRIPT, root]);
    const left = readdirSync(join(root, 'dist'), { recursive: true, encoding: 'utf8' });
    expect(left.map((path) => `dist/${path}`).toSorted()).toEqual(
      ['dist/release', 'dist/src', ...kept].toSorted(),
    );
    return Promise.resolve();
  }));
