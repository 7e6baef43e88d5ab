// Lifecycle shared by all Store implementations: serialises writes in call order, rejects writes
// after a failed one, and rejects everything after `close`.
import { Mutex } from '../../core/base/mutex.ts';
import { QedError } from '../../core/base/errors.ts';

/** `name` identifies the store in error messages. */
export function createLifecycle(name: string) {
  let failure: { readonly cause: unknown } | undefined;
  let closing: Promise<void> | undefined;
  const mutex = new Mutex();

  function checkUsable(): void {
    if (failure === undefined) return;
    throw new QedError('store-closed', `${name}: an earlier write failed, so its outcome is unknown`, {
      hint: 'Close the store and open it again.',
      cause: failure.cause,
    });
  }

  function check(): void {
    if (closing !== undefined) throw new QedError('store-closed', `${name} is closed`);
  }

  /** Rejects a write queued behind a failed one, since it may depend on the lost data. */
  async function runWrite(work: () => Promise<void>): Promise<void> {
    checkUsable();
    try {
      await work();
    } catch (cause) {
      failure = { cause };
      throw cause;
    }
  }

  return {
    /** Throws `store-closed` after `close` was called. */
    check,
    /** Runs the work after all earlier writes. If it fails, all later writes are rejected. */
    async write(work: () => Promise<void>): Promise<void> {
      checkUsable();
      check();
      return mutex.run(() => runWrite(work));
    },
    /**
     * Rejects everything from now on, waits for the writes in flight, and then runs the work once.
     * `failed` is true if a write has failed.
     */
    close(work: (failed: boolean) => Promise<void>): Promise<void> {
      closing ??= mutex.run(() => work(failure !== undefined));
      return closing;
    },
  };
}
