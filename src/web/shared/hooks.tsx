// Shared hooks: clock, hash routing and asynchronous queries.
import { useEffect, useMemo, useState } from 'preact/hooks';
import { sleep } from '../../core/base/sleep.ts';
import { needsQuorum } from '../../core/verify/checks.ts';
import { type ReadClient } from '../../client/client.ts';
import { type SnapshotFound } from '../../client/proof-requests.ts';
import { QedError, reasonOf } from '../../core/base/errors.ts';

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

/** Returns a count, and a function that increments it and thereby renders again. */
export function useCounter() {
  const [count, setCount] = useState(0);
  return [count, () => setCount((before) => before + 1)] as const;
}

/** Parses the URL fragment after `#/`, which is never sent to the server. */
export function parseRoute(hash: string) {
  const [page = '', ...rest] = hash.replace(/^#\/?/, '').split('?');
  return { page, query: new URLSearchParams(rest.join('?')) };
}

export function asQedError(error: unknown): QedError {
  return error instanceof QedError ? error : new QedError('bug', reasonOf(error), { cause: error });
}

const REFETCH_MS = 3_000;

/** A counter that increments shortly after a transient error, to trigger a retry. */
export function useRetry(error: QedError | undefined): number {
  const [tries, retry] = useCounter();
  useEffect(() => {
    if (error?.kind !== 'unavailable') return undefined;
    const timer = setTimeout(retry, REFETCH_MS);
    return () => clearTimeout(timer);
  }, [error]);
  return tries;
}

/**
 * Loads when `keys` change, and after a transient error. A result is returned only with the keys
 * that produced it. `latest` outlasts them, for lists that would otherwise flicker.
 */
export function useQuery<Value>(
  load: (signal: AbortSignal) => Promise<Value>,
  keys: readonly unknown[],
  { retries = true } = {},
) {
  const input = useMemo(() => ({}), keys);
  const [state, setState] = useState<{ input?: object; value?: Value; error?: QedError }>({});
  const { value, error } = state.input === input ? state : {};
  const tries = useRetry(retries ? error : undefined);
  useEffect(() => {
    const stop = new AbortController();
    load(stop.signal).then(
      (value) => stop.signal.aborted || setState({ input, value }),
      (error: unknown) => stop.signal.aborted || setState({ input, error: asQedError(error) }),
    );
    return () => stop.abort();
  }, [input, tries]);
  return { value, error, latest: state.value };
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
export function useHead(client: ReadClient, startsEmpty = false): LogHeadState {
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
        // An empty log has no snapshot. After a verified snapshot, an empty log is a rollback.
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
      for (let isFirst = true; !stop.signal.aborted; isFirst = false) {
        if (isFirst || !document.hidden) await poll();
        await sleep(SECOND, stop.signal);
      }
    }
    void watch();
    return () => stop.abort();
  }, [client]);
  return head;
}
