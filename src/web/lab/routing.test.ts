import { addressOf, parseRoute } from './routing.ts';

it.each([
  ['', { page: 'start' }],
  ['#2', { page: 'member', number: 2, room: 'main' }],
  ['#6@friends', { page: 'member', number: 6, room: 'friends' }],
  ['#7', { page: 'start' }],
  ['#1@No', { page: 'start' }],
])('parses the route %s', (hash, place) => {
  expect(parseRoute(hash)).toEqual(place);
  if ('number' in place) expect(addressOf(place.number, place.room)).toBe(hash);
});
