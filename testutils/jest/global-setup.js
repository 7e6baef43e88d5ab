// Once per test run: draws the seed, and bundles the programs that tests start (see programs.ts).
import { randomInt } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';
import { bundlePrograms } from '../../scripts/bundle-programs.js';

/** The cache is inside the project, so that the programs find their packages. */
const CACHE = join(import.meta.dirname, '..', '..', 'node_modules', '.cache');

const children = ['log-child', 'store-child', 'balloon-child'];

export default async function setUp() {
  if (process.env['QED_SEED'] === 'random') {
    process.env['QED_SEED'] = String(randomInt(2 ** 31));
    process.stderr.write(`\nTo repeat this run, set QED_SEED=${process.env['QED_SEED']}\n`);
  }
  mkdirSync(CACHE, { recursive: true });
  const directory = mkdtempSync(join(CACHE, 'qed-programs-'));
  process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
  await bundlePrograms(directory, [
    'cmd/qed.ts',
    ...children.map((name) => `testutils/e2e/harness/${name}.ts`),
  ]);
  process.env['TEST_PROGRAMS'] = directory;
  // Tests use only loopback, and every Node process would spend 60 ms parsing these certificates.
  // The few that install packages pass them to npm.
  process.env['TEST_EXTRA_CA_CERTS'] = process.env['NODE_EXTRA_CA_CERTS'] ?? '';
  delete process.env['NODE_EXTRA_CA_CERTS'];
}
