import { closeSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { LEAF_WORDS } from '../../../core/trees/hyper/leaf.ts';
import { ReadAhead } from './read-ahead.ts';

it.each([
  [true, 'often', 0],
  [false, 'never', 60_000],
])('prefetching is %s if reads %s wait for the disk', async (isNeeded, _often, diskMs) => {
  await withTempDir((directory) => {
    const path = join(directory, 'leaves');
    writeFileSync(path, new Uint8Array(4 * LEAF_WORDS));
    const fd = openSync(path, 'r');
    const ahead = new ReadAhead(diskMs, LEAF_WORDS);
    expect(ahead.decide()).toBe(false);
    for (let i = 0; i < 1_000; i++) expect(ahead.read(fd, 0, new Int32Array(LEAF_WORDS))).toBe(true);
    expect(ahead.decide()).toBe(isNeeded);
    closeSync(fd);
    return Promise.resolve();
  });
});
