// What the build has written carries the notices of the packages in it.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { builtConsole } from '../e2e/pages.ts';

const ROOT = join(import.meta.dirname, '..', '..');
const read = (path: string) => readFileSync(join(ROOT, path), 'utf8');
const PAGE = ['preact', '@noble/ed25519', '@noble/hashes'];

it.each([
  ['bin/LICENSES', ['fastify', 'zod']],
  ['qed-client/LICENSES', ['@noble/ed25519', '@noble/hashes', '@noble/post-quantum']],
  ['web/LICENSES', [...PAGE, '@noble/post-quantum', 'zod', 'swagger-ui-dist']],
  ['web/console.js', PAGE],
  ['web/admin.js', PAGE],
  ['web/ml-dsa.js', ['@noble/hashes', '@noble/post-quantum']],
  ['web/lab/lab.js', [...PAGE, 'zod']],
  ['web/verifier.html', [...PAGE, '@noble/post-quantum']],
  ['web/watch.html', ['preact']],
])('%s has the licence files of %j', (file, packages) => {
  const built = read(`dist/${file}`);
  expect(packages.filter((name) => !built.includes(read(`node_modules/${name}/LICENSE`).trim()))).toEqual([]);
});

it('serves the notices to which the bundle of Swagger UI refers', () => {
  const served = (name: string) => builtConsole().get(`/${name}`)?.bytes.toString() ?? '';
  const name = /\S+\.LICENSE\.txt/.exec(served('swagger-ui-bundle.js').slice(0, 100))![0];
  expect(served(name).includes(read('scripts/licenses/swagger-ui.txt').trim())).toBe(true);
});
