import { addressOf, parseRoute } from './routing.ts';

it.each([
  ['', undefined],
  ['#2', { number: 2, room: 'main' }],
  ['#6@friends', { number: 6, room: 'friends' }],
  ['#7', undefined],
  ['#1@No', undefined],
])('parses the route %s', (hash, place) => {
  expect(parseRoute(hash)).toEqual(place);
  if (place) expect(addressOf(place.number, place.room)).toBe(hash);
});
