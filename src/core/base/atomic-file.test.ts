import { mkdirSync, promises, readdirSync, readFileSync, statSync } from 'node:fs';
import { type FileHandle } from 'node:fs/promises';
import { join } from 'node:path';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { syncDirectory, writeFileAtomic, writeFileAtomicSync } from './atomic-file.ts';

it.each([writeFileAtomic, writeFileAtomicSync])('%p replaces a file and leaves no temporary file', (write) =>
  withTempDir(async (directory) => {
    const put = (name: string, text: string) =>
      Promise.resolve().then(() => write(join(directory, name), text));
    await Promise.all([put('file', 'long content'), put('file', 'short')]);
    expect(['long content', 'short']).toContain(readFileSync(join(directory, 'file'), 'utf8'));
    expect(statSync(join(directory, 'file')).mode & 0o777).toBe(0o600);
    mkdirSync(join(directory, 'folder'));
    await expect(put('folder', 'x')).rejects.toMatchObject({ code: 'EISDIR' });
    expect(readdirSync(directory).sort()).toEqual(['file', 'folder']);
  }),
);

it("names Yarn's linker if it has replaced file handles with ones that cannot sync", async () => {
  const handle: Partial<FileHandle> = {
    sync() {
      throw new Error('Method not implemented.');
    },
    close: jest.fn(() => Promise.resolve()),
  };
  const spy = jest.spyOn(promises, 'open').mockResolvedValue(handle as FileHandle);
  try {
    await expect(syncDirectory('data')).rejects.toMatchObject({
      message: "cannot write data durably: Yarn's Plug'n'Play linker does not support fsync",
      hint: 'Run: yarn config set nodeLinker node-modules && yarn install',
    });
    expect(handle.close).toHaveBeenCalled();
  } finally {
    spy.mockRestore();
  }
});
