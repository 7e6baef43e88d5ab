// Shared hooks: clock, hash routing and asynchronous queries.
import { useEffect, useRef, useState } from 'preact/hooks';
import { sleep } from '../../base/sleep.ts';
import { needsQuorum } from '../../verify/checks.ts';
import { type Client } from '../../client/client.ts';
import { type SnapshotFound } from '../../client/proof-requests.ts';
import { QedError, reasonOf } from '../../base/errors.ts';

const SECOND = 1_000;
/** The client retries for 30 seconds; warn the user sooner. */
const SLOW_RESPONSE_MS = 4_000;

/** The current time, updated every second. */
export function useNow(): number {
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), SECOND);
    return () => clearInterval(timer);
  }, []);
  return now;
}

/** Minimum interval between renders, to limit CPU use. */
const RENDER_INTERVAL_MS = 100;

/** Returns a function that schedules a throttled re-render. */
export function useRedraw(): () => void {
  const [, setGeneration] = useState(0);
  const isDue = useRef(false);
  return () => {
    if (isDue.current) return;
    isDue.current = true;
    setTimeout(() => {
      isDue.current = false;
      setGeneration((generation) => generation + 1);
    }, RENDER_INTERVAL_MS);
  };
}

export interface ConsoleRoute {
  readonly page: string;
  readonly query: URLSearchParams;
}

/** Parses the URL fragment after `#/`, which is never sent to the server. */
export function useRoute(): ConsoleRoute {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const listen = () => setHash(location.hash);
    addEventListener('hashchange', listen);
    return () => removeEventListener('hashchange', listen);
  }, []);
  return parseRoute(hash);
}

export function parseRoute(hash: string): ConsoleRoute {
  const [page = '', ...rest] = hash.replace(/^#\/?/, '').split('?');
  return { page, query: new URLSearchParams(rest.join('?')) };
}

export function asQedError(error: unknown): QedError {
  return error instanceof QedError ? error : new QedError('bug', reasonOf(error), { cause: error });
}

export interface QueryState<Value> {
  readonly value?: Value | undefined;
  readonly error?: QedError | undefined;
}

const REFETCH_MS = 3_000;

/** A counter that increments shortly after a transient error, to trigger a retry. */
export function useRetry(error: QedError | undefined): number {
  const [tries, setTries] = useState(0);
  useEffect(() => {
    if (error?.kind !== 'unavailable') return undefined;
    const timer = setTimeout(() => setTries((count) => count + 1), REFETCH_MS);
    return () => clearTimeout(timer);
  }, [error]);
  return tries;
}

/**
 * Refetches when `keys` change or after a transient error, keeping the previous value meanwhile. A
 * late response is discarded only if a newer one has arrived.
 */
export function useQuery<Value>(load: () => Promise<Value>, keys: readonly unknown[]): QueryState<Value> {
  const [state, setState] = useState<QueryState<Value>>({});
  const tries = useRetry(state.error);
  const generations = useRef({ last: 0, shown: 0 });
  useEffect(() => {
    const generation = (generations.current.last += 1);
    const show = (change: (before: QueryState<Value>) => QueryState<Value>): void => {
      if (generation < generations.current.shown) return;
      generations.current.shown = generation;
      setState(change);
    };
    load().then(
      (value) => show(() => ({ value })),
      (error: unknown) => show((before) => ({ ...before, error: asQedError(error) })),
    );
  }, [...keys, tries]);
  return state;
}

export interface LogHeadState {
  /** The newest state that was verified. */
  readonly newest?: SnapshotFound | undefined;
  readonly isEmpty: boolean;
  /** The error from the last poll. */
  readonly error?: QedError | undefined;
}

/**
 * Polls the latest snapshot every second while the page is visible. The load on the node is
 * independent of the append rate. An error that is not transient ends the polling, and stays.
 */
export function useHead(client: Client, startsEmpty = false): LogHeadState {
  const [head, setHead] = useState<LogHeadState>({ isEmpty: false });
  useEffect(() => {
    const stop = new AbortController();
    let isEmpty = startsEmpty;
    async function poll(): Promise<void> {
      const late = setTimeout(() => {
        // With a policy, the call also waits for cosignatures.
        const error = needsQuorum(client.trust?.policy)
          ? new QedError('cosignatures-missing', 'waiting for the node, or for the quorum of the policy')
          : new QedError('unreachable', 'the node has not responded yet');
        if (!stop.signal.aborted) setHead((before) => ({ ...before, error }));
      }, SLOW_RESPONSE_MS);
      try {
        // An empty log has no snapshot. After a verified one, it is a rollback.
        if (isEmpty) isEmpty = !(await client.head()) && (await client.info()).version === null;
        if (isEmpty) {
          setHead((before) => (before.isEmpty && !before.error ? before : { isEmpty }));
          return;
        }
        const newest = await client.snapshot();
        if (stop.signal.aborted) return;
        setHead((before) =>
          before.newest?.snapshot.version === newest.snapshot.version && !before.error
            ? before
            : { newest, isEmpty: false },
        );
      } catch (caught) {
        const error = asQedError(caught);
        if (stop.signal.aborted) return;
        isEmpty = error.code === 'log-empty';
        setHead((before) => (isEmpty ? { isEmpty } : { ...before, isEmpty, error }));
        if (!isEmpty && error.kind !== 'unavailable') stop.abort();
      } finally {
        clearTimeout(late);
      }
    }
    async function watch(): Promise<void> {
      while (!stop.signal.aborted) {
        await poll();
        await sleep(SECOND, stop.signal);
        if (document.hidden) await untilVisible(stop.signal);
      }
    }
    void watch();
    return () => stop.abort();
  }, [client]);
  return head;
}

/** Resolves when the page is visible again. */
function untilVisible(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const done = new AbortController();
    const poll = () => {
      if (document.hidden && !signal.aborted) return;
      done.abort();
      resolve();
    };
    document.addEventListener('visibilitychange', poll, { signal: done.signal });
    signal.addEventListener('abort', poll, { signal: done.signal });
  });
}
