import { etcdMissing } from '../e2e/harness/etcd.ts';
import { itUnless } from '../fixtures/prerequisites.ts';
import { checkModel } from './check-model.ts';

itUnless(etcdMissing)('matches the model on etcd', () => checkModel({ seed: 2, rounds: 1, engine: 'etcd' }));
