import { appendFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { join } from 'node:path';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { createGateway } from './gateway.ts';
import { storeRejected } from './store-rejected.ts';

const event = { eventDigest: new Uint8Array(32), event: Uint8Array.of(1), labels: [], tenant: undefined };
const linesOf = (path: string): string[] => readFileSync(path, 'utf8').trimEnd().split('\n');

it('removes a partial line when the disk is full', () =>
  withTempDir(async (directory) => {
    const path = join(directory, 'refused.ndjson');
    await storeRejected(directory, event, 0, 'too large');
    const file = await open(path);
    const prototype = Object.getPrototypeOf(file) as FileHandle;
    await file.close();
    const original = Object.getOwnPropertyDescriptor(prototype, 'appendFile')!;
    prototype.appendFile = () => {
      appendFileSync(path, '{"offset":1,"rea');
      return Promise.reject(new Error('ENOSPC'));
    };
    try {
      await expect(storeRejected(directory, event, 1, 'too large')).rejects.toThrow('ENOSPC');
    } finally {
      Object.defineProperty(prototype, 'appendFile', original);
    }
    await storeRejected(directory, event, 1, 'too large');
    expect(linesOf(path).map((line): unknown => JSON.parse(line))).toMatchObject([
      { offset: 0 },
      { offset: 1 },
    ]);
  }));

it('starts a new line after one that a crash interrupted', () =>
  withTempDir(async (directory) => {
    const path = join(directory, 'refused.ndjson');
    appendFileSync(path, '{"offset":0,"rea');
    await storeRejected(directory, event, 0, 'too large');
    expect(JSON.parse(linesOf(path).at(-1)!)).toMatchObject({ offset: 0, eventBase64: 'AQ==' });
  }));

it('does not append to the target of a symbolic link', () =>
  withTempDir(async (directory) => {
    const target = join(directory, 'target');
    writeFileSync(target, 'kept');
    symlinkSync(target, join(directory, 'refused.ndjson'));
    await expect(storeRejected(directory, event, 0, 'too large')).rejects.toThrow('symbolic link');
    expect(readFileSync(target, 'utf8')).toBe('kept');
  }));

it.each(['refused.ndjson', 'reserve', 'db/LOG', 'guard/000003.log'])(
  'a gateway does not start if %s is a symbolic link',
  (name) =>
    withTempDir(async (directory) => {
      const spool = join(directory, 'spool');
      const target = join(directory, 'target');
      for (const database of ['db', 'guard']) mkdirSync(join(spool, database), { recursive: true });
      writeFileSync(target, 'kept');
      symlinkSync(target, join(spool, name));
      const run = createGateway({ to: ['http://127.0.0.1'], spool }).then((gateway) => gateway.close());
      await expect(run).rejects.toThrow('symbolic link');
      expect(readFileSync(target, 'utf8')).toBe('kept');
    }),
);
