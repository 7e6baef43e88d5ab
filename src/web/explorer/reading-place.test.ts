import { topAfterResize } from './reading-place.ts';

const LOW = { rowHeight: 50, height: 600 };
const HIGH = { rowHeight: 100, height: 600 };

it('keeps the anchor at its place on the screen, there and back', () => {
  expect(topAfterResize({ ...LOW, top: 40 }, HIGH, 46)).toBe(43);
  expect(topAfterResize({ ...HIGH, top: 43 }, LOW, 46)).toBe(40);
});

it('moves an anchor at an edge fully into view', () => {
  expect(topAfterResize({ ...LOW, top: 40.5 }, HIGH, 52)).toBe(47);
  expect(topAfterResize({ ...LOW, top: 40.5 }, HIGH, 40)).toBe(40);
});

it.each([undefined, 39, 52])('keeps the top row if the anchor %s is not in view', (anchor) => {
  expect(topAfterResize({ ...LOW, top: 40 }, HIGH, anchor)).toBe(40);
});
