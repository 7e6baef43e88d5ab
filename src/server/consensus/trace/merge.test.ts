// Merging traces of several nodes.
import { type MessageEvent, type Trace, type TraceEvent } from './format.ts';
import { mergeTraces } from './merge.ts';

const START = 1_767_225_600_000;

/** The trace of a node that began to record this much later. */
function recordedBy(by: string, laterMs: number, events: readonly TraceEvent[]): Trace {
  return { head: { trace: 1, start: START + laterMs, nodes: [by], by }, events };
}

function message(
  kind: 'sent' | 'received',
  at: number,
  from: string,
  to: string,
  index: number,
): MessageEvent {
  return { kind, at, from, to, type: 'AppendEntries', term: 1, index, entries: 1 };
}

it('orders the events of traces that start at different times', () => {
  const merged = mergeTraces([
    recordedBy('n1', 0, [message('sent', 5, 'n1', 'n2', 1), message('sent', 9, 'n1', 'n2', 2)]),
    recordedBy('n2', 4, [message('received', 2, 'n1', 'n2', 1)]),
  ]);
  expect(merged.head).toEqual({ trace: 1, start: START, nodes: ['n1', 'n2'] });
  expect(merged.events.map(({ kind, at }) => [kind, at])).toEqual([
    ['sent', 5],
    ['received', 6],
    ['sent', 9],
  ]);
});

it('omits only heartbeats from long traces', () => {
  const beats = Array.from({ length: 100_000 }, (_, at): TraceEvent => ({
    ...message('sent', at, 'n1', 'n2', 0),
    type: 'Heartbeat',
  }));
  const add = message('sent', 7, 'n1', 'n2', 1);
  expect(mergeTraces([recordedBy('n1', 0, beats)]).events).toHaveLength(100_000);
  expect(mergeTraces([recordedBy('n1', 0, [...beats, add])]).events).toEqual([add]);
});
