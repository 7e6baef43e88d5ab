// Real releases of Node before 26 must get one sentence from the command and from both packages.
// The releases come from the npm registry.
import { spawnSync } from 'node:child_process';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../../fixtures/temp.ts';
import { ROOT } from '../../project/sources.ts';
import { killSdkCommands, runSdkCommand } from '../harness/sdks.ts';

const SLOW_MS = 600_000;

afterAll(killSdkCommands);

it.each(['20.0.0', '22', '25'])(
  'names the required version to Node %s',
  (version) =>
    withTempDir(async (cwd) => {
      const release = `node-${process.platform}-${process.arch}`;
      const env = { NODE_EXTRA_CA_CERTS: process.env['TEST_EXTRA_CA_CERTS'] ?? '' };
      await runSdkCommand(
        'npm',
        ['install', '--prefix', 'old', '--no-audit', `${release}@${version}`],
        cwd,
        env,
      );
      await runSdkCommand('node', [join(ROOT, 'scripts/package.js'), join(cwd, 'node_modules')], cwd, env);
      cpSync(join(ROOT, 'dist/qed-client'), join(cwd, 'node_modules/qed-client'), { recursive: true });
      const node = join(cwd, 'old/node_modules', release, 'bin/node');
      const run = (...args: string[]) => spawnSync(node, args, { cwd, encoding: 'utf8' });
      const sentence = `needs Node.js 26 or later, but ${node} is ${run('--version').stdout.trim()}.`;

      expect(run('node_modules/qed/dist/bin/qed.mjs', 'start')).toMatchObject({
        status: 64,
        stderr: `qed ${sentence}\n`,
      });
      for (const name of ['qed', 'qed/client', 'qed-client'])
        for (const load of ['import', 'require']) {
          const program = `(async () => ${load}('${name}'))().catch((error) => console.log(error.message))`;
          expect([load, name, run('--eval', program).stdout]).toEqual([
            load,
            name,
            expect.stringContaining(sentence),
          ]);
        }
    }),
  SLOW_MS,
);
