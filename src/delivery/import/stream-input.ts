// Reads input that may stay open indefinitely, such as the output of `journalctl -f`.

export interface InputEvent {
  readonly payload: Uint8Array;
  readonly labels?: readonly string[];
  readonly tenant?: string | undefined;
}

export interface EventReader {
  /** Undefined at the end of the input, or if `timeout` resolves first. A timeout loses no line. */
  readonly next: (timeout?: Promise<undefined>) => Promise<InputEvent | undefined>;
  /** True if reading was stopped before the end of the input. */
  readonly wasInterrupted: () => boolean;
}

/** After a stop, input that is already buffered in the pipe is still read, within these limits. */
const DRAIN_MS = 200;
const DRAIN_BYTES = 1024 * 1024;

/** Thrown through the splitter, which treats an incomplete line as an event at a regular end. */
export const INTERRUPTION = new Error('interrupted');

export function untilStopped(input: AsyncIterable<Uint8Array>, stop: AbortSignal): AsyncIterable<Uint8Array> {
  let drainMs = DRAIN_MS;

  async function* chunks(): AsyncGenerator<Uint8Array> {
    const iterator = input[Symbol.asyncIterator]();
    for (let drained = 0; drained < DRAIN_BYTES && drainMs > 0;) {
      const result = await unlessStopped(iterator.next());
      if (!result) break;
      if (result.done === true) return;
      if (stop.aborted) drained += result.value.length;
      yield result.value;
    }
    throw INTERRUPTION;
  }

  async function unlessStopped<Result>(read: Promise<Result>): Promise<Result | undefined> {
    let cancel = (): void => undefined;
    const expired = new Promise<undefined>((resolve) => {
      const start = (): void => {
        const startedAt = performance.now();
        // setImmediate lets pending I/O complete first if the process was not scheduled in time.
        const timer = setTimeout(() => setImmediate(resolve, undefined), drainMs);
        cancel = () => {
          clearTimeout(timer);
          drainMs -= performance.now() - startedAt;
        };
      };
      cancel = () => stop.removeEventListener('abort', start);
      if (stop.aborted) start();
      else stop.addEventListener('abort', start, { once: true });
    });
    return Promise.race([read, expired]).finally(() => cancel());
  }

  return chunks();
}

export function openEventReader(events: AsyncIterator<InputEvent, undefined>): EventReader {
  let pending: Promise<{ readonly value: InputEvent | undefined }> | undefined;
  let wasInterrupted = false;
  return {
    next: async (timeout?: Promise<undefined>) => {
      pending ??= events.next();
      try {
        const result = await (timeout ? Promise.race([pending, timeout]) : pending);
        if (result) pending = undefined;
        return result?.value;
      } catch (error) {
        if (error !== INTERRUPTION) throw error;
        wasInterrupted = true;
        return undefined;
      }
    },
    wasInterrupted: () => wasInterrupted,
  };
}
