// Bugs that lose or resurrect payloads. The simulation must detect each of them.
import { ManifestWriter } from '../../src/server/archive/publish/manifest-writer.ts';
import { ExpiryJudge } from '../../src/server/state/retention.ts';
import { ColumnFiles } from '../../src/server/storage/column-cache/column-files.ts';
import { Payloads } from '../../src/server/storage/segments/payloads.ts';
import { replaceMethod } from '../fakes/replace-method.ts';
import { type SimulationOptions } from './simulate.ts';

export const MUTANTS = {
  /** Forgets that a payload is missing if a copy arrives while its corrupt block is discarded. */
  'early-unmark': () => {
    const undo = [
      replaceMethod(Payloads.prototype, 'add', function (add, rows) {
        add(rows);
        this.clearMissing(rows.map(({ version }) => version));
      }),
      // `refill` would otherwise wait for the block to be gone, which also prevents the bug.
      replaceMethod(Payloads.prototype, 'has', () => false),
    ];
    return () => undo.forEach((one) => one());
  },
  /** Deletes an unreferenced object without refilling the payloads that only it has. */
  'blind-sweep': ({ bucket }) =>
    replaceMethod(ManifestWriter.prototype, 'sweep', function* (sweep, isSelected) {
      const steps = sweep(isSelected);
      let step = steps.next();
      while (!step.done) {
        if (step.value.name === 'remove') bucket.delete(step.value.args[0]);
        try {
          step = steps.next(yield step.value);
        } catch (error) {
          step = steps.throw(error);
        }
      }
      return step.value;
    }),
  /** Stores a build with the rows that were erased while it ran. */
  'stale-build': () => {
    let adding = 0;
    const undo = [
      replaceMethod(ColumnFiles.prototype, 'add', (add, ...args) => {
        adding += 1;
        return add(...args).finally(() => (adding -= 1));
      }),
      replaceMethod(Payloads.prototype, 'mayLack', (mayLack, range) => adding === 0 && mayLack(range)),
    ];
    return () => undo.forEach((one) => one());
  },
  /** Deletes payloads at the time in their headers, whatever later policies say. */
  'original-expiry': () => replaceMethod(ExpiryJudge.prototype, 'isDeletable', () => true),
  /** Never examines kept payloads again. */
  'endless-keep': () => replaceMethod(ExpiryJudge.prototype, 'revision', () => 0),
} satisfies Record<string, SimulationOptions['mutate']>;
