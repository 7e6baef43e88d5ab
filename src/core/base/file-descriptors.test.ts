// Connection limits shrink with the limit on open files.
import { execFileSync } from 'node:child_process';
import { affordableConnections, openFilesMax, reportOpenFiles } from './file-descriptors.ts';

it.each([
  [4096, Infinity, 4096],
  [4096, 16_384, 4096],
  [4096, 4096, 1024],
  [768, 1024, 64],
  [10, 1024, 10],
])('turns %d connections with %d open files into %d', (wanted, openFiles, expected) => {
  expect(affordableConnections(wanted, openFiles)).toBe(expected);
});

it('warns only if the limit reduces the connections', () => {
  const warn = jest.fn();
  for (const openFiles of [16_384, 16_383]) reportOpenFiles({ warn }, openFiles);
  expect(warn.mock.calls).toEqual([[{}, expect.stringContaining('only 16383 files')]]);
});

it('reads the limit that a child process inherits', () => {
  const inherited = Number(execFileSync('sh', ['-c', 'ulimit -n'], { encoding: 'utf8' }));
  expect(openFilesMax()).toBe(process.platform === 'linux' ? inherited : Infinity);
});
