// Polls a fake cluster with a manual clock.
import { formatUnreachable, formatTrace, type TraceEvent } from '../../server/consensus/trace/format.ts';
import { pollTraces } from './poll-traces.ts';

const START = 1_767_225_600_000;

/** Flushes pending microtasks. */
const settle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

it('merges the traces of all nodes, and continues while one is down', async () => {
  let time = START;
  const waiting: (() => void)[] = [];
  const requests: string[] = [];
  const errors: unknown[] = [];
  const stop = new AbortController();
  let isDown = false;
  const leads = (node: string, at: number): TraceEvent => ({
    kind: 'state',
    at,
    node,
    role: node === 'n1' ? 'leader' : 'follower',
    term: 1,
    leader: 'n1',
    last: at,
    committed: 0,
    applied: 0,
  });

  function response(node = 'n1', since: number): string {
    requests.push(`${node} ${since}`);
    if (node === 'n2' && isDown) return formatUnreachable('n2', 'down', time, since);
    // Each node has a different start time.
    const start = node === 'n1' ? START - 5_000 : START - 1_000;
    const events = since === 0 ? [leads(node, time - start)] : [];
    return formatTrace({ head: { trace: 1, start, nodes: ['n1', 'n2'], by: node, next: since + 1 }, events });
  }
  async function pass(ms: number): Promise<void> {
    time += ms;
    for (const go of waiting.splice(0)) go();
    await settle();
  }

  const { timeline, present } = await pollTraces({
    fetchTrace: (node, since) => Promise.resolve(response(node, since)),
    wait: () => new Promise((resolve) => waiting.push(resolve)),
    now: () => time,
    signal: stop.signal,
    onError: (error) => error !== undefined && errors.push(error),
  });
  await settle();
  await pass(1_000);
  expect(present()).toBe(START + 300);
  expect(timeline.viewAt(present()).nodes.map(({ name, role }) => `${name} ${role}`)).toEqual([
    'n1 leader',
    'n2 follower',
  ]);
  isDown = true;
  for (let turn = 0; turn < 5; turn += 1) await pass(1_000);
  expect(timeline.viewAt(present()).nodes.map(({ life }) => life)).toEqual(['running', 'down']);
  expect(timeline.eventsUntil(present(), 9).map(({ text }) => text)).toEqual(['n2 is down']);
  expect(requests.slice(0, 5)).toEqual(['n1 0', 'n1 0', 'n2 0', 'n1 1', 'n2 1']);
  stop.abort();
  const { length } = requests;
  await pass(1_000);
  await pass(1_000);
  expect(requests.length).toBeLessThanOrEqual(length);
  expect(errors).toEqual([]);
});
