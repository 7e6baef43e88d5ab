// Checks that agent processes detect an attack. `npm run chaos tamper` runs all of them.
import { faultsOf, runAttack } from './detection.ts';
import { expected } from './expected-alerts.ts';
import { serverAttacks } from './malicious-server.ts';

it('detects and proves a skipped link without false positives', async () => {
  expect(faultsOf('skipped-link', await runAttack('skipped-link'))).toEqual([]);
});

it('defines an expected outcome for every attack', () => {
  expect(Object.keys(expected).sort()).toEqual(['nothing', ...Object.keys(serverAttacks)].sort());
});
