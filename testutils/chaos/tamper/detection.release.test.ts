// Checks that agent processes detect further attacks. `npm run chaos tamper` runs all of them.
import { faultsOf, runAttack } from './detection.ts';

it.each(['split-view', 'omission'] as const)(
  'detects and proves %s without false positives',
  async (attack) => {
    expect(faultsOf(attack, await runAttack(attack))).toEqual([]);
  },
);
