// A missing or old toolchain skips an SDK's tests on a contributor's machine, and fails them in CI.
import { spawnSync } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { withTempDir } from '../../fixtures/temp.ts';

const CURRENT = { go: 'echo go version go1.27.0 linux/amd64', python3: 'echo Python 3.15.0' };
const PRINT_REASONS = `const { sdks } = await import('./sdks.ts');
  console.log(sdks.flatMap(({ missing }) => missing ?? []).join());`;

/** Loads the harness in a process whose only programs are these shell scripts. */
function load(scripts: Record<string, string>, CI: string) {
  return withTempDir(async (PATH) => {
    for (const [name, body] of Object.entries(scripts))
      await writeFile(join(PATH, name), `#!/bin/sh\n${body}\n`, { mode: 0o755 });
    return spawnSync(process.execPath, ['--input-type=module', '-e', PRINT_REASONS], {
      cwd: import.meta.dirname,
      env: { PATH, CI },
      encoding: 'utf8',
    });
  });
}

it('accepts the current toolchains in CI', async () => {
  expect(await load(CURRENT, 'true')).toMatchObject({ status: 0, stdout: '\n' });
});

it.each([
  ['there is no go', { python3: CURRENT.python3 }],
  ['there is no python3', { go: CURRENT.go }],
  ['go version go1.26.9 is too old', { ...CURRENT, go: 'echo go version go1.26.9' }],
  ['Python 3.14.9 is too old', { ...CURRENT, python3: 'echo Python 3.14.9' }],
  ['Python lacks a recent cryptography', { ...CURRENT, python3: `[ "$1" != -c ] && ${CURRENT.python3}` }],
])('fails only in CI if %s', async (reason, scripts) => {
  expect(await load(scripts, '')).toMatchObject({ status: 0, stdout: `${reason}\n` });
  const { status, stderr } = await load(scripts, 'true');
  expect(stderr).toContain(`SDK, but ${reason}`);
  expect(status).toBe(1);
});
