import { simulate } from './simulate.ts';

it('loses and resurrects nothing, with more seeds', () => {
  for (let seed = 20; seed < 300; seed++) expect([seed, simulate(seed)]).toEqual([seed, undefined]);
});
