// Checks what enters git, the npm package and the Docker build context.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../fixtures/temp.ts';
import { ROOT } from '../project/sources.ts';

it('generated keys are excluded from git, the npm package and the image', () =>
  withTempDir(async (directory) => {
    await Promise.resolve();
    for (const name of ['deploy', 'scripts', 'package.json', 'package-lock.json', '.gitignore'])
      cpSync(join(ROOT, name), join(directory, name), { recursive: true });
    mkdirSync(join(directory, 'deploy/cluster', 'keys'), { recursive: true });
    for (const name of ['keys/log_key.pem', 'keys/log_key.pem.pub', '.env', '.env.nodes'])
      writeFileSync(join(directory, 'deploy/cluster', name), 'secret');
    const list = (program: string, ...args: string[]): string =>
      execFileSync(program, args, { cwd: directory, encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] });
    list('git', 'init');
    const added = list('git', 'ls-files', '--others', '--exclude-standard');
    mkdirSync(join(directory, 'dist'));
    const built = ['bin', 'src', 'web', 'qed-client'].map((name) => `dist/${name}`);
    for (const name of [
      ...built,
      'node_modules',
      'docs',
      'README.md',
      'CHANGELOG.md',
      'SECURITY.md',
      'LICENSE',
    ])
      symlinkSync(join(ROOT, name), join(directory, name));
    // npm packs no symbolic link.
    cpSync(join(ROOT, 'NOTICE'), join(directory, 'NOTICE'));
    list(process.execPath, 'scripts/package.js');
    const packed = list('npm', 'pack', './dist/qed', '--dry-run', '--json', '--ignore-scripts');
    expect(packed).toMatch('"NOTICE"');
    for (const found of [added, packed]) {
      expect(found).toMatch('deploy/cluster/compose.yaml');
      expect(found).not.toMatch(/log_key|\.env/);
    }
  }));

it('the Docker build context contains only sources and is sufficient to build', () =>
  withTempDir(async (directory) => {
    await Promise.resolve();
    const [first, ...taken] = readFileSync(join(ROOT, '.dockerignore'), 'utf8')
      .split('\n')
      .filter((line) => line !== '' && !line.startsWith('#'));
    expect(first).toBe('*');
    const names = taken.map((line) => line.slice(1));
    expect(
      names.filter(
        (name) =>
          !/^(?:agents|cmd|scripts|src|docs\/guides\/keep-evidence\.md|LICENSE|NOTICE|[\w-]+(?:\.build)?\.json)$/.test(
            name,
          ),
      ),
    ).toEqual([]);
    for (const name of names) cpSync(join(ROOT, name), join(directory, name), { recursive: true });
    symlinkSync(join(ROOT, 'node_modules'), join(directory, 'node_modules'));
    // Compiling takes long, and has been done before the tests.
    cpSync(join(ROOT, 'dist'), join(directory, 'dist'), { recursive: true });
    for (const script of ['scripts/build-client.js', 'scripts/build-web.js'])
      execFileSync(process.execPath, [script], { cwd: directory, stdio: 'pipe' });
  }));
