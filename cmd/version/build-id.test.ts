import { mkdirSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { withTempDir } from '../../testutils/fixtures/temp.ts';

const SCRIPT = join(import.meta.dirname, '../../scripts/build-id.js');
const SOURCES = [
  'agents/a.ts',
  'cmd/a.ts',
  'scripts/a.js',
  'src/web/a.css',
  'package-lock.json',
  'docs/guides/keep-evidence.md',
];

const idAfterWriting = (changed: string) =>
  withTempDir((root) => {
    for (const path of [...SOURCES, changed]) {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), String(path === changed));
    }
    const { buildId } = createRequire(import.meta.url)(SCRIPT) as { buildId: (root: string) => string };
    return Promise.resolve(buildId(root));
  });

it('names a build by its sources alone, without Git', async () => {
  const same = await Promise.all(['README.md', 'src/a.test.ts', 'src/.DS_Store'].map(idAfterWriting));
  expect(new Set(same).size).toBe(1);
  const others = await Promise.all(SOURCES.map(idAfterWriting));
  expect(new Set([...same, ...others]).size).toBe(1 + SOURCES.length);
});
