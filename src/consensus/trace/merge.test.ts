// Merging traces from nodes with skewed clocks.
import { seededRandom, testSeed } from '../../../testutils/fixtures/random.ts';
import { type MessageEvent, type Trace, type TraceEvent } from './format.ts';
import { mergeTraces } from './merge.ts';

const START = 1_767_225_600_000;

/** The trace of a node with the given clock skew. Input events use true time. */
function recordedBy(by: string, aheadMs: number, events: readonly TraceEvent[]): Trace {
  return { head: { trace: 1, start: START + aheadMs, nodes: [by], by }, events };
}

function message(
  kind: 'sent' | 'received',
  at: number,
  from: string,
  to: string,
  index: number,
): MessageEvent {
  return { kind, at, from, to, type: 'MsgApp', term: 1, index, entries: 1 };
}

it('preserves timestamps when clocks agree', () => {
  const merged = mergeTraces([
    recordedBy('n1', 0, [message('sent', 5, 'n1', 'n2', 1), message('sent', 9, 'n1', 'n2', 2)]),
    recordedBy('n2', 0, [message('received', 6, 'n1', 'n2', 1)]),
  ]);
  expect(merged.head).toEqual({ trace: 1, start: START, nodes: ['n1', 'n2'] });
  expect(merged.events.map(({ kind, at }) => [kind, at])).toEqual([
    ['sent', 5],
    ['received', 6],
    ['sent', 9],
  ]);
});

it('orders every receive after its send despite clock skew', () => {
  const seed = testSeed();
  const random = seededRandom(seed);
  const names = ['n1', 'n2', 'n3', 'n4', 'n5'];
  const events = new Map(names.map((name) => [name, [] as TraceEvent[]]));
  for (let index = 1; index <= 300; index += 1) {
    const from = random.pick(names);
    const to = random.pick(names.filter((name) => name !== from));
    const sentAt = 10 * index;
    events.get(from)!.push(message('sent', sentAt, from, to, index));
    events.get(to)!.push(message('received', sentAt + 1 + random.below(30), from, to, index));
  }
  const merged = mergeTraces(
    names.map((name) => recordedBy(name, random.below(60_000) - 30_000, events.get(name)!)),
  );
  const sent = new Map<number, number>();
  const early: unknown[] = [];
  for (const event of merged.events) {
    if (event.kind === 'sent') sent.set(event.index, event.at);
    if (event.kind === 'received' && event.at < sent.get(event.index)!) early.push(event);
    if (event.kind === 'received' && !sent.has(event.index)) early.push(event);
  }
  expect({ seed, early }).toEqual({ seed, early: [] });
  expect(merged.events).toHaveLength(600);
});

it('omits only heartbeats from long traces', () => {
  const beats = Array.from({ length: 100_000 }, (_, at): TraceEvent => ({
    ...message('sent', at, 'n1', 'n2', 0),
    type: 'MsgHeartbeat',
  }));
  const add = message('sent', 7, 'n1', 'n2', 1);
  expect(mergeTraces([recordedBy('n1', 0, beats)]).events).toHaveLength(100_000);
  expect(mergeTraces([recordedBy('n1', 0, [...beats, add])]).events).toEqual([add]);
});
