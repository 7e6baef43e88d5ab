// The live cluster diagram of `qed cluster watch`.
import { useEffect, useState } from 'preact/hooks';
import { sleep } from '../../base/sleep.ts';
import { asQedError } from '../console/hooks.tsx';
import { ErrorNotice } from '../console/components.tsx';
import { pollTraces, type LiveTrace, type PollOptions } from './poll-traces.ts';
import { Watch } from './watch.tsx';

const POLL_MS = 250;
const RETRY_MS = 2_000;

export function LiveCluster({ fetchTrace }: Pick<PollOptions, 'fetchTrace'>) {
  const [followed, setFollowed] = useState<LiveTrace>();
  const [error, setError] = useState<unknown>();
  useEffect(() => {
    const stop = new AbortController();
    const { signal } = stop;
    async function wait(): Promise<void> {
      do await sleep(POLL_MS);
      while (document.hidden && !signal.aborted);
    }
    async function begin(): Promise<void> {
      while (!signal.aborted) {
        try {
          setFollowed(await pollTraces({ fetchTrace, wait, now: Date.now, signal, onError: setError }));
          return;
        } catch (caught) {
          setError(caught);
          await sleep(RETRY_MS);
        }
      }
    }
    void begin();
    return () => stop.abort();
  }, [fetchTrace]);
  return (
    <>
      {error !== undefined && <ErrorNotice error={asQedError(error)} />}
      {followed && <Watch timeline={followed.timeline} live={{ now: followed.present }} />}
    </>
  );
}
