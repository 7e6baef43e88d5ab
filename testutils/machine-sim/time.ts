// Simulated time for nodes with real files. It skips ahead only while no file or database operation
// is in progress, so that a slow machine causes no timeouts.
import { createRequire, syncBuiltinESMExports } from 'node:module';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { isPromise } from 'node:util/types';
import { Cleanup } from '../../src/core/base/cleanup.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { replaceMethod } from '../fakes/replace-method.ts';
import { installSkippingClock } from '../fakes/skipping-clock.ts';

export interface Time {
  /** Resolves once nothing but a timer can cause more work. */
  readonly settle: () => Promise<void>;
  readonly pass: (ms: number) => Promise<void>;
  /** Lets time pass until the condition holds. Resolves with false if it does not within `ms`. */
  readonly until: (condition: () => boolean, ms: number) => Promise<boolean>;
  /** Lets time pass until the work has ended. */
  readonly finish: <Result>(work: Promise<Result>) => Promise<Result>;
  readonly restore: () => Promise<void>;
}

type Binding = Record<string, (...args: unknown[]) => unknown>;

const FIRST_STEP_MS = 50;
const STEP_MS_MAX = 10_000;
const WORK_MS_MAX = 600_000;

export function installTime(): Time {
  const { defer, close } = new Cleanup();
  const { skip, restore } = installSkippingClock();
  defer(restore);
  // A closed listener leaves timers behind, which must fire to end.
  defer(() => skip(WORK_MS_MAX));
  const unlistedCalls = countUnlistedCalls(defer);
  const isBusy = (): boolean =>
    unlistedCalls() > 0 || process.getActiveResourcesInfo().some((name) => name.includes('Req'));

  async function settle(): Promise<void> {
    for (let idleTurns = 0; idleTurns < 3;) {
      await nextTurn();
      idleTurns = isBusy() ? 0 : idleTurns + 1;
      if (idleTurns === 0) await sleep(1);
    }
  }

  async function advance(condition: () => boolean, ms: number, firstStepMs: number): Promise<boolean> {
    const end = performance.now() + ms;
    for (let stepMs = firstStepMs; ; stepMs = Math.min(2 * stepMs, STEP_MS_MAX)) {
      await settle();
      if (condition()) return true;
      if (performance.now() >= end) return false;
      skip(Math.min(stepMs, end - performance.now() + 1));
    }
  }

  const until = (condition: () => boolean, ms: number) => advance(condition, ms, FIRST_STEP_MS);
  return {
    settle,
    until,
    async pass(ms) {
      await advance(() => false, ms, STEP_MS_MAX);
    },
    async finish(work) {
      let hasEnded = false;
      const onEnded = (): void => void (hasEnded = true);
      void work.then(onEnded, onEnded);
      if (!(await until(() => hasEnded, WORK_MS_MAX))) throw new Error('an operation never ends');
      return work;
    },
    restore: close,
  };
}

/**
 * Counts the pending calls that Node does not list as requests: those of an addon and, from Node
 * 26, those that read or write a whole file.
 */
function countUnlistedCalls(defer: Cleanup['defer']): () => number {
  const require = createRequire(`${process.cwd()}/`);
  const level = require('classic-level/binding.js') as Binding;
  const files = require('node:fs/promises') as Binding;
  const callbackFiles = require('node:fs') as { readFile: (...args: unknown[]) => void };
  let pending = 0;
  const onEnd = (): void => void (pending -= 1);

  function count(binding: Binding, name: string): void {
    defer(
      replaceMethod(binding, name, (call, ...args) => {
        const result = call(...args);
        if (isPromise(result)) {
          pending += 1;
          void result.then(onEnd, onEnd);
        }
        return result;
      }),
    );
  }

  defer(syncBuiltinESMExports);
  for (const name of Object.keys(level)) count(level, name);
  for (const name of ['readFile', 'writeFile', 'appendFile', 'cp']) count(files, name);
  defer(
    replaceMethod(callbackFiles, 'readFile', (read, ...args) => {
      const callback = args.pop() as (...results: unknown[]) => void;
      read(...args, (...results: unknown[]) => {
        onEnd();
        callback(...results);
      });
      pending += 1;
    }),
  );
  syncBuiltinESMExports();
  return () => pending;
}
