import { simulate } from './simulate.ts';

it('loses and resurrects nothing, with more seeds', () => {
  for (let seed = 15; seed < 200; seed++) expect([seed, simulate(seed)]).toEqual([seed, undefined]);
});
