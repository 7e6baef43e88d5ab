import { expectPowerFailureRecovery } from './crash.suite.ts';

it('recovers from a power failure at every step of a rewrite', () => expectPowerFailureRecovery(1));
