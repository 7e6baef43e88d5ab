// `npx qed` in a clone must run what was built, at once. If npx installed the project into its
// cache instead, it would build it again, and after an interruption every later call would fail.
import { execFile } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { withTempDir } from '../testutils/fixtures/temp.ts';
import { software } from './version/version.ts';
import { itUnless } from '../testutils/fixtures/prerequisites.ts';

const ROOT = new URL('..', import.meta.url).pathname;
const built = existsSync(join(ROOT, 'node_modules/.bin/qed'));

itUnless(!built && 'there is no dist; run npm run build')(
  'runs the built command by npx, three at once, and leaves the cache alone',
  async () => {
    await withTempDir(async (cache) => {
      const env = { ...process.env, npm_config_cache: cache };
      const calls = [1, 2, 3].map(() =>
        promisify(execFile)('npx', ['--no', 'qed', 'version'], { cwd: ROOT, env }),
      );
      for (const { stdout } of await Promise.all(calls))
        expect(stdout.split('+')).toEqual([software, expect.stringMatching(/^[0-9a-f]{10}\n$/)]);
      expect(existsSync(join(cache, '_npx'))).toBe(false);
    });
  },
);

itUnless(!built && 'there is no dist; run npm run build')(
  'becomes Node, with the settings of malloc that the user has not chosen',
  async () => {
    await withTempDir(async (directory) => {
      const preload = join(directory, 'preload.cjs');
      writeFileSync(
        preload,
        'console.error([process.pid, process.env.MALLOC_ARENA_MAX, process.env.MALLOC_MMAP_THRESHOLD_].join())',
      );
      const env = { PATH: process.env['PATH'], NODE_OPTIONS: `--require ${preload}`, MALLOC_ARENA_MAX: '7' };
      const running = promisify(execFile)(join(ROOT, 'node_modules/.bin/qed'), ['version'], { env });
      expect((await running).stderr).toBe(`${running.child.pid},7,1048576\n`);
    });
  },
);
