// A command whose output is lost must report neither success nor a failed verification.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { programArgs } from '../../testutils/e2e/harness/programs.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';

// Like a full disk, a file size limit shortens one write and fails the next.
it.each([
  ['fails', 0],
  ['is short', 1],
])('exits with 2 if the last write to a file %s', (_how, blocks) =>
  withTempDir((directory) => {
    const script = `ulimit -f ${blocks}; exec "$@" completion bash > output`;
    const command = ['-c', script, 'sh', process.execPath, ...programArgs('qed')];
    const ran = spawnSync('sh', command, { cwd: directory, encoding: 'utf8' });
    expect(ran).toMatchObject({ status: 2 });
    expect(ran.stderr).toContain('cannot write the output');
    return Promise.resolve();
  }),
);

it('exits like other filters if the reader closes the pipe', async () => {
  const child = spawn(process.execPath, [...programArgs('qed'), 'completion', 'bash']);
  child.stdout.destroy();
  expect(await once(child, 'close')).toEqual([141, null]);
});
