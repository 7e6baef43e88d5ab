// Limits the queries of all feeds together to a share of the thread, and divides that among tenants
// by start-time fair queuing. A tenant that has used little is next, however many others wait.
import { Lru } from '../../core/base/lru.ts';
import { Mutex } from '../../core/base/mutex.ts';
import { sleep } from '../../core/base/sleep.ts';
import { FEEDS_MAX } from './list.ts';

const SHARE = 1 / 4;
const SLICE_MS = 5;
/** The unused share of this much time can be spent at once, so cheap queries rarely pause. */
const BURST_MS = 15;

export interface Timer {
  readonly now: () => number;
  readonly sleep: (ms: number) => Promise<void>;
}

export class ThreadShare {
  readonly #timer: Timer;
  /** `finish` is the virtual time at which the tenant's last slice ended. */
  readonly #accounts = new Lru<string, { readonly turn: Mutex; finish: number }>(FEEDS_MAX);
  /** The slices that wait, by their virtual start time. Each tenant has at most one. */
  readonly #waiting: { readonly start: number; readonly begin: () => void }[] = [];
  #virtualTime = 0;
  #pausedUntil = -Infinity;
  #isTaken = false;

  constructor(timer: Timer = { now: () => performance.now(), sleep }) {
    this.#timer = timer;
  }

  /** Runs the steps to their end, a slice at a time. */
  async run<Result>(tenant: string, steps: Iterator<void, Result>): Promise<Result> {
    const account = this.#accounts.get(tenant, () => ({ turn: new Mutex(), finish: 0 }));
    for (;;) {
      const step = await account.turn.run(() => this.#slice(account, steps));
      if (step.done) return step.value;
    }
  }

  async #slice<Result>(account: { finish: number }, steps: Iterator<void, Result>) {
    const { now } = this.#timer;
    const start = Math.max(this.#virtualTime, account.finish);
    await new Promise<void>((begin) => {
      this.#waiting.splice(this.#waiting.findLastIndex((other) => other.start <= start) + 1, 0, {
        start,
        begin,
      });
      if (!this.#isTaken) void this.#beginNext();
    });
    this.#virtualTime = start;
    const startedAt = now();
    try {
      let step = steps.next();
      while (!step.done && now() - startedAt < SLICE_MS) step = steps.next();
      return step;
    } finally {
      const spentMs = now() - startedAt;
      account.finish = start + spentMs;
      this.#pausedUntil = Math.max(this.#pausedUntil, startedAt - BURST_MS) + spentMs / SHARE;
      void this.#beginNext();
    }
  }

  async #beginNext(): Promise<void> {
    this.#isTaken = this.#waiting.length > 0;
    if (!this.#isTaken) return;
    const pauseMs = this.#pausedUntil - this.#timer.now();
    if (pauseMs > 0) await this.#timer.sleep(pauseMs);
    this.#waiting.shift()!.begin();
  }
}
