import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { buildOnce } from './build-once.ts';

let target: string;
beforeEach(() => (target = join(mkdtempSync(join(tmpdir(), 'qed-')), 'built')));
afterEach(() => rmSync(dirname(target), { recursive: true }));

const writing = (name: string) => (directory: string) => writeFileSync(join(directory, name), '');

it('builds only once', () => {
  const build = jest.fn(writing('first'));
  buildOnce(target, build);
  buildOnce(target, build);
  expect(build).toHaveBeenCalledTimes(1);
  expect(readdirSync(target)).toEqual(['first']);
});

it('waits for a process that is building', async () => {
  const other = spawn('sh', ['-c', 'sleep 0.2; mkdir "$0"', target]);
  symlinkSync(String(other.pid), `${target}.lock`);
  const build = jest.fn();
  buildOnce(target, build);
  await once(other, 'close');
  expect(build).not.toHaveBeenCalled();
});

it('takes over from a process that has died', () => {
  symlinkSync(String(spawnSync('true').pid), `${target}.lock`);
  buildOnce(target, writing('second'));
  expect(readdirSync(target)).toEqual(['second']);
});

it('reports a failed build, and shares none of its files', () => {
  const fail = (directory: string) => {
    writing('partial')(directory);
    throw new Error('syntax error');
  };
  expect(() => buildOnce(target, fail)).toThrow('syntax error');
  buildOnce(target, writing('second'));
  expect(readdirSync(target)).toEqual(['second']);
});

it('keeps the build that ends first', () => {
  buildOnce(target, (directory) => {
    mkdirSync(join(target, 'first'), { recursive: true });
    writing('second')(directory);
  });
  expect(readdirSync(target)).toEqual(['first']);
});
