// Deep equality that holds both inside and outside of Jest.
import assert from 'node:assert/strict';

/** Compares copies, because objects in Jest's sandbox have other prototypes than Node's. */
export function assertSame(actual: unknown, expected: unknown, ...message: [string?]): void {
  assert.deepEqual(structuredClone(actual), structuredClone(expected), ...message);
}
