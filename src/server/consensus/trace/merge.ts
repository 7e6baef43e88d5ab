// Merges per-node traces onto one timeline.
import { isMessage, type Trace, type TraceEvent, type TraceHeader } from './format.ts';

/** Above this many events, heartbeats are omitted, because they dominate long traces. */
const EVENTS_SHOWN = 100_000;

/** Returns the events with times relative to `start`, for traces recorded by nodes. */
export function alignEvents({ head, events }: Trace, start: number): TraceEvent[] {
  const later = head.start - start;
  return events.map((event) => ({ ...event, at: event.at + later }));
}

export function mergeTraces(traces: readonly Trace[]): Trace {
  const start = Math.min(...traces.map(({ head }) => head.start));
  const all = traces.flatMap((trace) => alignEvents(trace, start)).sort((a, b) => a.at - b.at);
  const events = all.length > EVENTS_SHOWN ? all.filter((event) => !isHeartbeat(event)) : all;
  const [first] = traces;
  const head: TraceHeader = { trace: 1, start, nodes: namesIn(traces) };
  return { head: first?.head.title === undefined ? head : { ...head, title: first.head.title }, events };
}

/** Includes reads, because the readiness probe issues one every second. */
function isHeartbeat(event: TraceEvent): boolean {
  return isMessage(event) && /^(?:Heartbeat|ReadIndex)/.test(event.type);
}

/** The names of all nodes that appear in the traces. */
function namesIn(traces: readonly Trace[]): string[] {
  const names = new Set(traces.flatMap(({ head }) => head.nodes));
  for (const { events } of traces)
    for (const event of events) {
      if ('node' in event) names.add(event.node);
      if ('from' in event) names.add(event.from).add(event.to);
    }
  return [...names].sort();
}
