// Bundles the command `qed`, and puts it into node_modules/.bin, where npx finds it and runs it at
// once. If package.json had a `bin`, npx would install the project into its own cache and build it
// again.
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';
import { buildId } from './build-id.js';
import { bundlePrograms } from './bundle-programs.js';
import { bundledLicenses } from './licenses.js';

const ROOT = join(import.meta.dirname, '..');
const PROGRAMS = join(ROOT, 'dist', 'bin');
const LINKS = join(ROOT, 'node_modules', '.bin');

rmSync(PROGRAMS, { recursive: true, force: true });
const sources = [
  'cmd/qed.ts',
  'cmd/health-probe.ts',
  // The package's exports share chunks with the command, and one QedError class with each other.
  { in: 'src/index.ts', out: 'library' },
  { in: 'src/client/index-node.ts', out: 'library-client' },
];
const { metafile } = await bundlePrograms(PROGRAMS, sources, { BUILD_ID: JSON.stringify(buildId(ROOT)) });
writeFileSync(join(PROGRAMS, 'LICENSES'), bundledLicenses(metafile.inputs).join('\n\n'));
writeFileSync(join(PROGRAMS, 'qed'), "#!/usr/bin/env node\nimport './qed.js';\n", { mode: 0o755 });

mkdirSync(LINKS, { recursive: true });
if (process.platform === 'win32') {
  writeFileSync(join(LINKS, 'qed.cmd'), '@node "%~dp0\\..\\..\\dist\\bin\\qed.js" %*\r\n');
} else {
  rmSync(join(LINKS, 'qed'), { force: true });
  symlinkSync('../../dist/bin/qed', join(LINKS, 'qed'));
}
