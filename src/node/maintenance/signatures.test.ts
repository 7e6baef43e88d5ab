import { createQuietWait } from './signatures.ts';

it('waits while appends arrive in bulk, and not at all while they trickle', async () => {
  const growth = [5_000, 2_000, 300];
  let size = 0;
  const whenQuiet = createQuietWait(
    () => size,
    () => Promise.resolve(void (size += growth.shift()!)),
  );
  const { signal } = new AbortController();
  size += 900;
  await whenQuiet(signal);
  expect(growth).toHaveLength(3);
  size += 900;
  await whenQuiet(signal);
  await whenQuiet(signal);
  expect([growth, size]).toEqual([[], 9_100]);
});
