// Part of `npm run build`: removes what the compiler wrote for sources that no longer exist.
// Emptying its folders first would break whatever uses them during the build. The other steps of
// the build replace their own folders.
import { existsSync, readdirSync, readFileSync, rmdirSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import process from 'node:process';

const ROOT = resolve(import.meta.dirname, '..', process.argv[2] ?? '.');
const COMPILED = /\.(?:js|js\.map|d\.ts)$/;

/** `path` is that of the sources, relative to the root. */
function prune(path) {
  const folder = join(ROOT, 'dist', path);
  for (const entry of readdirSync(folder, { withFileTypes: true })) {
    if (entry.isDirectory()) prune(join(path, entry.name));
    else if (!existsSync(join(ROOT, path, entry.name.replace(COMPILED, '.ts'))))
      rmSync(join(folder, entry.name));
  }
  if (readdirSync(folder).length === 0) rmdirSync(folder);
}

const { include } = JSON.parse(readFileSync(join(ROOT, 'tsconfig.build.json'), 'utf8'));
for (const path of include) prune(path);
