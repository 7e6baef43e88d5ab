// Installs the server's package with the real Yarn and pnpm, as the installation guide says, and
// opens an embedded log. The package managers and the dependencies come from the npm registry.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../../fixtures/temp.ts';
import { ROOT } from '../../project/sources.ts';
import { killSdkCommands, runSdkCommand } from '../harness/sdks.ts';

const SLOW_MS = 600_000;
const GUIDE = readFileSync(join(ROOT, 'docs/guides/install.md'), 'utf8');
const PROGRAM = `
  import { openLog } from 'qed';
  try {
    const log = await openLog({ path: 'data' });
    console.log('version', (await log.add('hello')).version);
    await log.close();
  } catch (error) {
    console.log(error.hint);
  }`;

type Run = (command: string) => Promise<string>;

/** Runs the work in a project that has the program, `qed.tgz`, and the package manager on PATH. */
function withProject(manager: string, work: (run: Run, cwd: string) => Promise<void>): Promise<void> {
  return withTempDir(async (root) => {
    const env = {
      PATH: `${root}/tools/node_modules/.bin:${process.env['PATH']}`,
      NODE_EXTRA_CA_CERTS: process.env['TEST_EXTRA_CA_CERTS'] ?? '',
      XDG_DATA_HOME: root,
      XDG_CACHE_HOME: root,
      YARN_ENABLE_TELEMETRY: '0',
    };
    const runIn = async (cwd: string, command: string) =>
      (await runSdkCommand('bash', ['-ec', command], cwd, env)).stdout;
    await runIn(
      root,
      `npm install --prefix tools --no-audit ${manager}
      node '${join(ROOT, 'scripts/package.js')}' "$PWD/packages"
      mkdir project && mv "$(npm pack --silent ./packages/qed)" project/qed.tgz`,
    );
    const project = join(root, 'project');
    writeFileSync(join(project, 'package.json'), '{}');
    writeFileSync(join(project, 'main.mjs'), PROGRAM);
    await work((command) => runIn(project, command), project);
  });
}

afterAll(killSdkCommands);

it(
  "opens a log under Yarn after the error's hint, which is also the guide's",
  () =>
    withProject('@yarnpkg/cli-dist@4', async (run) => {
      await run('touch yarn.lock && yarn add qed@file:./qed.tgz');
      const hint = await run('yarn node main.mjs');
      expect(hint).toMatch(/^Run: yarn /);
      const remedy = hint.replace('Run: ', '').trim();
      expect(GUIDE).toContain(remedy);
      await run(remedy);
      expect(await run('yarn node main.mjs')).toBe('version 0\n');
    }),
  SLOW_MS,
);

it(
  "opens a log under pnpm with the guide's setting",
  () =>
    withProject('pnpm@12', async (run, cwd) => {
      writeFileSync(join(cwd, 'pnpm-workspace.yaml'), /^```yaml\n(.*?)^```$/ms.exec(GUIDE)?.[1] ?? '');
      await run('pnpm add qed@file:./qed.tgz');
      expect(await run('node main.mjs')).toBe('version 0\n');
    }),
  SLOW_MS,
);
