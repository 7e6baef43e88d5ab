// Names a build by a digest of its sources. It needs no Git history, so a clone, a tarball and the
// image have the same name, and a local change gives another.
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join, relative, sep } from 'node:path';

/** The builder of the image must receive all of these: see .dockerignore. */
const FOLDERS = ['agents', 'cmd', 'scripts', 'src'];
const FILES = ['package-lock.json', 'docs/guides/keep-evidence.md'];
/** Hidden files and tests. */
const IGNORED = /\/\.|\.(?:test|suite)\.ts$/;
const DIGITS = 10;

export function buildId(root) {
  const paths = FOLDERS.flatMap((name) =>
    readdirSync(join(root, name), { recursive: true, withFileTypes: true }),
  )
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => relative(root, join(parentPath, name)).replaceAll(sep, '/'))
    .filter((path) => !IGNORED.test(path));
  const digest = createHash('sha256');
  for (const path of [...FILES, ...paths].toSorted()) {
    const bytes = readFileSync(join(root, path));
    digest.update(`${path} ${bytes.length}\n`).update(bytes);
  }
  return digest.digest('hex').slice(0, DIGITS);
}
