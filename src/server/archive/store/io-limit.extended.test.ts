import { execFileSync } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { waitAtMost } from '../../../core/base/clock.ts';
import { openDirectory } from './directory.ts';

it('leaves threads for other file I/O while an archive directory hangs', () =>
  withTempDir(async (path) => {
    // Opening a FIFO blocks a thread until a writer appears.
    const fifo = join(path, 'checkpoint');
    execFileSync('mkfifo', [fifo]);
    const reads = Array.from({ length: 24 }, () => openDirectory(path).get('checkpoint'));
    await nextTurn();
    const completed: string[] = [];
    const allRead = Promise.all(reads).then(() => completed.push('archive'));
    await waitAtMost(
      20_000,
      writeFile(join(path, 'wal'), 'record').then(() => completed.push('wal')),
    );
    const whileHung = [...completed];
    const writer = openSync(fifo, 'r+');
    await allRead.finally(() => closeSync(writer));
    expect(whileHung).toEqual(['wal']);
  }));
