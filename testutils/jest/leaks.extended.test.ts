// Runs Jest on a test file whose test passes, but leaks.
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../fixtures/temp.ts';
import { ROOT } from '../project/sources.ts';

const LEAKING = `const { createServer } = require('node:net');
it('passes', () => {
  setTimeout(() => undefined, 123);
  setInterval(() => undefined, 77_000).unref();
  setInterval(() => undefined, 88_000);
  createServer().listen(0, '127.0.0.1');
  const poll = () => setTimeout(poll, 55);
  poll();
});
`;

it('fails a file that leaks, and says where each handle was created', () =>
  withTempDir((directory) => {
    writeFileSync(join(directory, 'leaking.test.cjs'), LEAKING);
    const config = JSON.stringify({
      rootDir: directory,
      testMatch: ['**/*.cjs'],
      testEnvironment: join(import.meta.dirname, 'environment.js'),
      transform: {},
    });
    const args = [join(ROOT, 'node_modules/jest/bin/jest.js'), '-i', '--forceExit', '--config', config];
    // The child run gets its own directory for the measurements, which the report of this run must
    // not include.
    const env = { ...process.env, TEST_PROGRAMS: directory, FORCE_COLOR: '0' };
    const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', env });
    expect(stderr).toMatch(/interval of 88000 ms\n.*leaking\.test\.cjs:5:/);
    expect(stderr).toMatch(/server at .*"port":\d+\}\n.*leaking\.test\.cjs:6:/);
    expect(stderr).toMatch(/timer of 55 ms\n.*leaking\.test\.cjs:7:/);
    // The durations are unusual, because the report can also list a timer of Jest's own reporter.
    expect(stderr).not.toMatch(/of (123|77000) ms/);
    expect(status).toBe(1);
    return Promise.resolve();
  }));
