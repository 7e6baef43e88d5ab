import { linkSync, lstatSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { replaceablePath, writeOutputFile } from './output-file.ts';

it('replaces the target of a link, and never writes to the previous file', () =>
  withTempDir((directory) => {
    const [file, previous, link] = [join(directory, 'a'), join(directory, 'b'), join(directory, 'c')];
    writeFileSync(file, 'old');
    linkSync(file, previous);
    symlinkSync(file, link);
    writeOutputFile(link, 'new');
    expect([file, previous].map((path) => readFileSync(path, 'utf8'))).toEqual(['new', 'old']);
    expect(lstatSync(link).isSymbolicLink()).toBe(true);
    return Promise.resolve();
  }));

it('does not replace a device', () => expect(replaceablePath('/dev/null')).toBeUndefined());
