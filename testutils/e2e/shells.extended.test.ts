// The commands that stop a page's servers must work in zsh, the shell of macOS, as in Bash. Job
// control needs a terminal, which `script` provides.
import { spawnSync } from 'node:child_process';
import { readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { itUnless } from '../fixtures/prerequisites.ts';
import { withTempDir } from '../fixtures/temp.ts';
import { ROOT } from '../project/sources.ts';
import { findProgram } from './harness/find-program.ts';

const CASES = [
  { page: 'README.md', lead: 'Stop both logs with', servers: 2 },
  { page: 'README.md', lead: 'Stop everything with', servers: 7 },
  { page: 'docs/tutorials/cluster-and-agents.md', lead: 'Stop everything with', servers: 7 },
];

const isReady = spawnSync('script', ['--version']).status === 0 && findProgram('zsh') && findProgram('pkill');
const itWithShells = itUnless(!isReady && "this needs zsh, pkill and util-linux's script");

describe.each(['bash --norc --noediting -i', 'zsh -f +Z -i'])('%s', (shell) => {
  for (const { page, lead, servers } of CASES)
    itWithShells(`stops the ${servers} servers of ${page} without an error`, () =>
      withTempDir(async (cwd) => {
        await Promise.resolve();
        symlinkSync(findProgram('sleep')!, join(cwd, 'qed'));
        const stop = new RegExp(`${lead} \`(.*?)\``).exec(readFileSync(join(ROOT, page), 'utf8'))![1]!;
        const input = [
          ...Array.from({ length: servers }, () => './qed 100 &'),
          `until [ $(pgrep -c -P $$ -x qed) = ${servers} ]; do sleep 0.1; done`,
          stop,
          'wait; exit 0\n',
        ].join('\n');
        const { stdout, error } = spawnSync('script', ['-qec', shell, '/dev/null'], {
          cwd,
          env: { PATH: process.env['PATH'], HOME: cwd },
          input,
          encoding: 'utf8',
          timeout: 60_000,
        });
        // A server that still runs makes `wait` time out.
        expect(error).toBeUndefined();
        expect(stdout).not.toContain('kill: ');
      }),
    );
});
