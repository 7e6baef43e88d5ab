import { openFilesMax } from './open-files.ts';

const limitsWith = (soft: number): string =>
  `Max processes             96000                96000                processes
Max open files            ${soft}                 1048576              files`;

it.each([
  [256, 64],
  [1024, 64],
  [8192, 512],
  [1_048_576, 2048],
])('with a limit of %d descriptors, keeps %d files open', (limit, files) => {
  expect(openFilesMax(limitsWith(limit))).toBe(files);
});

it('keeps few files open if the limit is unknown', () => {
  expect(openFilesMax('')).toBe(64);
});
