import { appendFileSync, readFileSync } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { join } from 'node:path';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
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
