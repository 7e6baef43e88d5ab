// Runs Jest on test files whose tests pass, but print.
import { spawnSync } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { withTempDir } from '../fixtures/temp.ts';
import { ROOT } from '../project/sources.ts';

const BODIES = {
  descriptor: "pino(pino.destination({ dest: 2, sync: true })).info('text')",
  stream: "pino(process.stderr).warn('text')",
  captured: "pino({}, { write() {} }).warn('')",
};

it('fails a file of npm test that prints a log line', () =>
  withTempDir(async (directory) => {
    for (const [name, body] of Object.entries(BODIES))
      await writeFile(
        join(directory, `${name}.cjs`),
        `const pino = packages.require('pino'); it('passes', () => ${body});`,
      );
    const config = JSON.stringify({
      rootDir: directory,
      displayName: 'fast',
      testMatch: ['**/*.cjs'],
      testEnvironment: join(import.meta.dirname, 'environment.js'),
      testEnvironmentOptions: { globalsCleanup: 'off' },
      transform: {},
    });
    // A memory limit makes Jest use a worker, as in npm test.
    const args = [
      join(ROOT, 'node_modules/jest/bin/jest.js'),
      '--maxWorkers=1',
      '--workerIdleMemoryLimit=1GB',
      '--config',
      config,
    ];
    const env = { ...process.env, TEST_PROGRAMS: directory, FORCE_COLOR: '0' };
    const { stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', env });
    expect(stderr.match(/printed a log line/g)).toHaveLength(2);
    expect(stderr).toContain('Test Suites: 2 failed, 1 passed');
  }));
