import { simulate } from './simulate.ts';
import { seedCount } from '../fixtures/seeds.ts';

it('loses and resurrects nothing, with more seeds', () => {
  for (let seed = 15; seed < seedCount(200); seed++)
    expect([seed, simulate(seed)]).toEqual([seed, undefined]);
});
