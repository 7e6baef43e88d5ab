// Checks that agent processes detect three attacks. `npm run chaos tamper` runs all of them.
import { expected, faultsOf, runAttack } from './detection.ts';
import { serverAttacks } from './malicious-server.ts';

it.each(['split-view', 'omission', 'skipped-link'] as const)(
  'detects and proves %s without false positives',
  async (attack) => {
    expect(faultsOf(attack, await runAttack(attack))).toEqual([]);
  },
);

it('defines an expected outcome for every attack', () => {
  expect(Object.keys(expected).sort()).toEqual(['nothing', ...Object.keys(serverAttacks)].sort());
});
