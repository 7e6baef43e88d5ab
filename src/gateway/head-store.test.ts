import { isDiscardable } from './head-store.ts';

it('discards only the head of another log, and only without rotations', () => {
  const checkpoint = 'example.org/a\n3\n';
  const [closed, rotated] = [{ checkpoint }, { checkpoint, rotations: [{}] }].map((one) =>
    JSON.stringify(one),
  );
  expect(isDiscardable(closed, 'example.org/b')).toBe(true);
  expect(isDiscardable(closed, 'example.org/a')).toBe(false);
  expect(isDiscardable(rotated, 'example.org/b')).toBe(false);
});
