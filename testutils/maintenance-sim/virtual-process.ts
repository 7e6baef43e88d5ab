// Replaces the timers, clocks and random sources of the process. The maintenance loops use the
// global ones, so this is what lets the simulation run them unchanged, and repeat a run exactly.
// The simulation never returns to the event loop, so no other code sees the replacements.
import crypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers/promises';
import { virtualClock, type VirtualClock } from '../fakes/virtual-clock.ts';
import { refillSeeds } from '../fixtures/constant-seeds.ts';
import { type Random } from '../fixtures/random.ts';

export interface VirtualProcess {
  readonly clock: VirtualClock;
  /** Advances the wall clock and the monotonic clock, but no timer, as if nothing had been due. */
  readonly skip: (ms: number) => void;
  readonly restore: () => void;
}

const START = Date.UTC(2026, 5, 1);

export function virtualProcess(random: Random): VirtualProcess {
  const clock = virtualClock();
  const undo: (() => void)[] = [];
  let skipped = 0;

  function replace(target: object, name: string, value: unknown): void {
    const before = Object.getOwnPropertyDescriptor(target, name);
    Object.defineProperty(target, name, { value, configurable: true, writable: true });
    undo.push(() =>
      before ? Object.defineProperty(target, name, before) : Reflect.deleteProperty(target, name),
    );
  }

  replace(globalThis, 'setTimeout', (run: () => void, ms = 0) => ({
    cancel: clock.after(Math.max(1, ms), run),
    unref: () => undefined,
  }));
  replace(globalThis, 'clearTimeout', (timer?: { cancel?: () => void }) => timer?.cancel?.());
  replace(globalThis, 'setImmediate', clock.soon);
  replace(timers, 'setImmediate', () => new Promise<void>((resolve) => clock.soon(resolve)));
  replace(AbortSignal, 'timeout', (ms: number) => {
    const controller = new AbortController();
    clock.after(ms, () => controller.abort(new DOMException('The operation timed out', 'TimeoutError')));
    return controller.signal;
  });
  replace(performance, 'now', () => skipped + clock.now());
  replace(Date, 'now', () => START + Math.floor(skipped + clock.now()));
  replace(crypto, 'randomBytes', (length: number) => Buffer.from(random.bytes(length)));
  function fill(bytes: Uint8Array): Uint8Array {
    bytes.set(random.bytes(bytes.length));
    return bytes;
  }
  // Otherwise the run would begin with the bytes that earlier code left in the pool.
  refillSeeds(fill);
  replace(globalThis.crypto, 'getRandomValues', fill);
  // The original completes in the thread pool.
  replace(crypto.subtle, 'digest', (_algorithm: string, bytes: Uint8Array) =>
    Promise.resolve(crypto.createHash('sha256').update(bytes).digest()),
  );
  syncBuiltinESMExports();

  return {
    clock,
    skip: (ms) => void (skipped += ms),
    restore() {
      for (const one of undo) one();
      syncBuiltinESMExports();
      refillSeeds();
    },
  };
}
