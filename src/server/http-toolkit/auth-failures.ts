// Logs and throttles failed authentication by client address.
//
// Only requests that have already failed are counted and throttled, so a valid key keeps working
// behind the same proxy. Memory and log volume are bounded, however many addresses fail.
import { QedError } from '../../core/base/errors.ts';
import { type Logger } from '../../core/base/logger.ts';

const WINDOW_MS = 60_000;
/** Further addresses share one count. */
const ADDRESSES_MAX = 1_000;
const OTHERS = 'other addresses';
const ADDRESSES_LOGGED = 10;

/** The minute that begins with a failure. */
interface Window {
  readonly endsAt: number;
  readonly timer: NodeJS.Timeout;
  /** Failures by address. */
  readonly counts: Map<string, number>;
}

export class AuthFailures {
  readonly #logger: Pick<Logger, 'warn'>;
  readonly #failuresMax: number;
  #window: Window | undefined;

  /** `failuresMax` applies per address and minute. */
  constructor(logger: Pick<Logger, 'warn'>, failuresMax: number) {
    this.#logger = logger;
    this.#failuresMax = failuresMax;
  }

  /** Counts a failure. Returns the error for the client: the given one, or `rate-limited`. */
  record(address: string, error: QedError): QedError {
    const { counts, endsAt } = (this.#window ??= this.#openWindow(address));
    const source = counts.has(address) || counts.size < ADDRESSES_MAX ? address : OTHERS;
    const count = (counts.get(source) ?? 0) + 1;
    counts.set(source, count);
    if (count <= this.#failuresMax) return error;
    return new QedError('rate-limited', `too many failed authentications: ${error.message}`, {
      hint: error.hint,
      retryAfterSeconds: Math.max(1, Math.ceil((endsAt - performance.now()) / 1000)),
    });
  }

  /** Ends the current minute, and logs its summary unless its only failure is already logged. */
  flush(): void {
    if (!this.#window) return;
    clearTimeout(this.#window.timer);
    const counts = [...this.#window.counts].sort(([, a], [, b]) => b - a);
    this.#window = undefined;
    const failures = counts.reduce((sum, [, count]) => sum + count, 0);
    if (failures === 1) return;
    const throttled = counts.reduce((sum, [, count]) => sum + Math.max(0, count - this.#failuresMax), 0);
    const addresses = Object.fromEntries(counts.slice(0, ADDRESSES_LOGGED));
    this.#logger.warn({ failures, throttled, addresses }, 'failed authentications in the last minute');
  }

  /** The error's message is not logged, because it can quote parts of a token. */
  #openWindow(address: string): Window {
    this.#logger.warn({ address }, 'failed authentication: invalid, expired or revoked credential');
    const timer = setTimeout(() => this.flush(), WINDOW_MS).unref();
    return { endsAt: performance.now() + WINDOW_MS, timer, counts: new Map() };
  }
}
