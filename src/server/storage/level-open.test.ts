import { mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { openLevel } from './level-open.ts';

it('rejects a second opening through a link to the lock file', () =>
  withTempDir(async (directory) => {
    const path = join(directory, 'db');
    const other = join(directory, 'other');
    const db = await openLevel(path);
    mkdirSync(other);
    symlinkSync(join(path, 'LOCK'), join(other, 'LOCK'));
    const second = openLevel(other).then((opened) => opened.close());
    await expect(second.finally(() => db.close())).rejects.toMatchObject({ code: 'LEVEL_LOCKED' });
    await (await openLevel(other)).close();
  }));
