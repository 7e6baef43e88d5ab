// Mistakes on the command line are refused before any test runs.
import { spawnSync } from 'node:child_process';
import { ROOT } from './scope.ts';

test.each([
  ['no-such-folder --tests src/core/crypto', 'Put -- before the options'],
  ['-- no-such-folder', 'The repository has no no-such-folder.'],
  [
    '-- agents/store/conflicts.ts --workers 1 --tests agents/store/conflicts --tests no-such-test',
    'No file of npm test matches no-such-test.',
  ],
])('refuses npm run chaos checks %s', (line, problem) => {
  const { status, stderr } = spawnSync('npm', ['run', 'chaos', 'checks', ...line.split(' ')], {
    cwd: ROOT,
    encoding: 'utf8',
  });
  expect(stderr).toContain(problem);
  expect(status).toBe(2);
});
