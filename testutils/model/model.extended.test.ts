import { checkModel } from './check-model.ts';

it('matches the model through every operation, and passes an audit: embedded', async () => {
  const { erased, expired } = await checkModel({ seed: 3, rounds: 1, engine: 'embedded' });
  // If a change to the operations fails only these checks, choose another seed.
  expect(erased).toBeGreaterThan(0);
  expect(expired).toBeGreaterThan(0);
}, 360_000);
