// Sends reads before they are needed, so that a node builds a page while the client verifies one.

interface Pending<Response> {
  readonly response: Promise<Response | undefined>;
  readonly abort: () => void;
}

export function createPrefetcher<Request, Response>(
  send: (request: Request, signal: AbortSignal) => Promise<Response>,
  signal: AbortSignal | undefined,
) {
  const pending = new Map<string, Pending<Response>>();

  function start(request: Request): Pending<Response> {
    const controller = new AbortController();
    const abort = (): void => controller.abort();
    signal?.addEventListener('abort', abort);
    const response = send(request, controller.signal)
      .catch(() => undefined)
      .finally(() => signal?.removeEventListener('abort', abort));
    return { response, abort };
  }

  return {
    /** Starts these requests and cancels all others. */
    expect(requests: readonly Request[]) {
      const wanted = new Map(signal?.aborted ? [] : requests.map((one) => [JSON.stringify(one), one]));
      for (const [key, { abort }] of pending) {
        if (wanted.has(key)) continue;
        abort();
        pending.delete(key);
      }
      for (const [key, request] of wanted) if (!pending.has(key)) pending.set(key, start(request));
    },
    /**
     * The prefetched response. Undefined if the request was not expected or failed, perhaps long
     * ago: the caller then sends it.
     */
    async take(request: Request) {
      if (pending.size === 0 || signal?.aborted) return undefined;
      const key = JSON.stringify(request);
      const found = pending.get(key);
      pending.delete(key);
      return found?.response;
    },
  };
}
