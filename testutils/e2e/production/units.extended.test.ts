// Lets systemd check the units of one machine and of a cluster.
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../../project/sources.ts';
import { itWith } from '../harness/find-program.ts';

for (const folder of ['deploy/systemd', 'deploy/cluster'])
  itWith('systemd-analyze', 'install systemd')(`systemd accepts the units in ${folder}`, () => {
    const cwd = join(ROOT, folder);
    const units = readdirSync(cwd).filter((name) => /\.(?:service|target)$/.test(name));
    const args = ['verify', '--recursive-errors=no', ...units.map((name) => `./${name}`)];
    const { stdout, stderr, status } = spawnSync('systemd-analyze', args, { cwd, encoding: 'utf8' });
    // A misspelt setting may cause only a warning.
    expect([stdout + stderr, status]).toEqual(['', 0]);
  });
