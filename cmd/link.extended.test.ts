// `npx qed` in a clone must run what was built, at once. If npx installed the project into its
// cache instead, it would build it again, and after an interruption every later call would fail.
import { execFile } from 'node:child_process';
import { existsSync, symlinkSync } from 'node:fs';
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

itUnless(!built && 'there is no dist; run npm run build')('needs no program but Node', async () => {
  await withTempDir(async (directory) => {
    symlinkSync(process.execPath, join(directory, 'node'));
    const env = { PATH: directory };
    const { stdout } = await promisify(execFile)(join(ROOT, 'node_modules/.bin/qed'), ['version'], { env });
    expect(stdout).toContain(software);
  });
});
