// What one request may expand to. A body limit counts only what arrives: a few kilobytes can decode
// to millions of values, repeat a resource in every event, or name megabytes of stored events.
//
// Labels depend on the rules, so the proposer counts them (state/chains/request-labels.ts).
import { QedError } from '../../core/base/errors.ts';

const REQUEST_BUDGET = {
  /** Decoded in one step, or kept until the response. Fits 8,192 resources of 25 attributes. */
  values: 1_000_000,
  /** Copied into the events from parts of the body that they share. */
  repeatedBytes: 64 * 1024 * 1024,
  /** Payloads that are read from the log. Fits a retry of the largest body. */
  storedBytes: 5 * 1024 * 1024,
} as const;

type Resource = keyof typeof REQUEST_BUDGET;

const UNITS: Readonly<Record<Resource, string>> = {
  values: 'values',
  repeatedBytes: 'bytes of repeated resources and scopes',
  storedBytes: 'bytes of stored events',
};

/** Create one for each request, and pass it to everything that works for that request. */
export class RequestBudget {
  readonly #left: Record<Resource, number> = { ...REQUEST_BUDGET };

  /** Records a cost. Follow it with `check` or `isExceeded` before the next step. */
  spend(resource: Resource, amount: number): void {
    this.#left[resource] -= amount;
  }

  isExceeded(resource: Resource): boolean {
    return this.#left[resource] < 0;
  }

  /** Throws `body-too-large` if the request has spent more than it may. */
  check(resource: Resource): void {
    if (!this.isExceeded(resource)) return;
    throw new QedError(
      'body-too-large',
      `the request expands to more than ${REQUEST_BUDGET[resource]} ${UNITS[resource]}`,
      { hint: 'Send fewer events at once.' },
    );
  }
}
