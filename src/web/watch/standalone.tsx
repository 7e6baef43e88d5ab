// Standalone trace viewer, built as one file with sample scenarios that opens without a server.
// `qed cluster watch` serves the same file with live or recorded traces.
import { render } from 'preact';
import { useState } from 'preact/hooks';
import { QedError } from '../../core/base/errors.ts';
import { parseTrace, type Trace } from '../../server/consensus/trace/format.ts';
import { mergeTraces } from '../../server/consensus/trace/merge.ts';
import { asQedError, useQuery } from '../shared/hooks.tsx';
import { ErrorNotice } from '../shared/components.tsx';
import { Timeline } from './timeline.ts';
import { Watch } from './watch.tsx';
import { pollTraces } from './poll-traces.ts';
import { sleep } from '../../core/base/sleep.ts';

const POLL_MS = 250;
/** Scenarios last a few seconds; slow them down so that each message is visible. */
const SCENARIO_SPEED = 0.1;
const isServed = location.protocol !== 'file:';
/** The URL fragment carries the API key. */
const apiKey = location.hash.slice(1);

async function fetchTrace(node: string | undefined, since: number): Promise<string> {
  const name = node === undefined ? '' : `&node=${encodeURIComponent(node)}`;
  const response = await fetch(`trace?since=${since}${name}`, { headers: { 'api-key': apiKey } }).catch(
    (cause: unknown) => {
      throw new QedError('unreachable', 'qed cluster watch is not responding', { cause });
    },
  );
  if (response.ok) return response.text();
  throw new QedError('not-found', 'cannot fetch the trace: open the full URL printed by qed cluster watch');
}

/** Embedded in the page at build time. */
const scenarios = Array.from(document.querySelectorAll('script[type="application/x-ndjson"]'), (one) =>
  parseTrace(one.textContent),
);

async function wait(): Promise<void> {
  do await sleep(POLL_MS);
  while (document.hidden);
}

function Page() {
  // Without a choice, the page shows the trace that the server has.
  const [chosen, choose] = useState<Trace | File[] | undefined>(isServed ? undefined : scenarios[0]);
  const [pollError, onError] = useState<unknown>();
  const { value, error = chosen ? undefined : pollError } = useQuery(load, [chosen]);
  async function load(signal: AbortSignal) {
    scrollTo(0, 0);
    const trace = Array.isArray(chosen)
      ? mergeTraces(await Promise.all(chosen.map(async (file) => parseTrace(await file.text()))))
      : (chosen ?? parseTrace(await fetchTrace(undefined, 0)));
    const { title, next } = trace.head;
    if (chosen || next === undefined)
      return { title: title ?? 'Recorded', timeline: new Timeline(trace), speed: title ? SCENARIO_SPEED : 1 };
    return {
      title: 'Live cluster',
      ...(await pollTraces({ fetchTrace, wait, now: Date.now, signal, onError })),
    };
  }

  return (
    <main>
      <h1>{value?.title ?? 'Cluster viewer'}</h1>
      {error !== undefined && <ErrorNotice error={asQedError(error)} />}
      {value && <Watch {...value} />}
      <section>
        <h2>Sample scenarios</h2>
        <ul>
          {scenarios.map((scenario) => (
            <li key={scenario.head.title}>
              <button type="button" class="link" onClick={() => choose(scenario)}>
                {scenario.head.title}
              </button>
            </li>
          ))}
        </ul>
        <label>
          Or open and merge files recorded with <code>--trace</code>
          <input
            type="file"
            multiple
            onChange={({ currentTarget: { files } }) => files?.[0] && choose([...files])}
          />
        </label>
      </section>
    </main>
  );
}

render(<Page />, document.querySelector('#watch')!);
