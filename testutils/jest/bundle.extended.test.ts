// Runs Jest, and looks for bundles before it removes them.
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { withTempDir } from '../fixtures/temp.ts';
import { ROOT } from '../project/sources.ts';

const TEARDOWN = `module.exports = () => {
  const names = require('node:fs').readdirSync(process.env.TEST_PROGRAMS, { recursive: true });
  console.log('bundles: ' + names.filter((name) => name.endsWith('qed.js')).length);
};`;

const WITHOUT_PROGRAMS = [
  'src/core/base/sleep',
  'cmd/mistakes',
  'cmd/start/start',
  'testutils/chaos/tamper/threats',
  'testutils/e2e/monitoring',
];

it.each([
  ['nothing for files that start no program', WITHOUT_PROGRAMS, 0],
  [
    'once for two workers that start programs',
    ['src/server/storage/lock.process', 'testutils/e2e/cluster'],
    1,
  ],
])('bundles %s', (_name, files, count) =>
  withTempDir(async (directory) => {
    const teardown = join(directory, 'teardown.cjs');
    writeFileSync(teardown, TEARDOWN);
    // No test has an empty name, so the files only load.
    const flags = [
      '--testNamePattern=^$',
      '--reporters=default',
      '--maxWorkers=2',
      `--globalTeardown=${teardown}`,
    ];
    const args = [
      'node_modules/jest/bin/jest.js',
      ...flags,
      '--runTestsByPath',
      ...files.map((file) => `${file}.test.ts`),
    ];
    const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: ROOT });
    expect(stdout).toContain(`bundles: ${count}`);
  }),
);
