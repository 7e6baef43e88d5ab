import { etcdMissing } from '../e2e/harness/etcd.ts';
import { checkModel } from './check-model.ts';
import { itUnless } from '../fixtures/prerequisites.ts';

for (const engine of ['embedded', 'etcd'] as const) {
  const test = itUnless(engine === 'etcd' && etcdMissing);
  test(`matches the model through every operation, and passes an audit: ${engine}`, async () => {
    const { erased, expired } = await checkModel({ seed: 2, rounds: 1, engine });
    // If a change to the operations fails only these checks, choose another seed.
    expect(erased).toBeGreaterThan(0);
    expect(expired).toBeGreaterThan(0);
  });
}
