// Polls each node's trace and merges the events into a timeline. `qed cluster watch` serves them.
import { parseTrace, type Trace, type TraceEvent } from '../../server/consensus/trace/format.ts';
import { alignEvents } from '../../server/consensus/trace/merge.ts';
import { Timeline } from './timeline.ts';

export interface PollOptions {
  /** Fetches a node's trace from event `since`. Without a node, fetches the node list. */
  readonly fetchTrace: (node: string | undefined, since: number) => Promise<string>;
  /** Resolves when the next poll is due. */
  readonly wait: () => Promise<void>;
  /** Milliseconds since 1970. */
  readonly now: () => number;
  readonly signal: AbortSignal;
  /** Called with undefined on recovery. */
  readonly onError: (error: unknown) => void;
}

export interface LiveTrace {
  readonly timeline: Timeline;
  /** The latest trace time for which all nodes should have reported. */
  readonly present: () => number;
}

/**
 * Nodes are polled four times a second with varying latency, so events are buffered this long to
 * merge them in order.
 */
const BUFFER_MS = 500;
const LAG_MS = 700;

/** Resolves once the node list is fetched. Polling continues until `signal` aborts. */
export async function pollTraces(options: PollOptions): Promise<LiveTrace> {
  const { fetchTrace, wait, now, signal, onError } = options;
  const { nodes } = parseTrace(await fetchTrace(undefined, 0)).head;
  // Use Unix time, because each node's trace has a different start.
  const timeline = new Timeline({ head: { trace: 1, start: 0, nodes }, events: [] });
  const followed = new Set<string>();
  const lives = new Map<string, string>();
  let buffered: TraceEvent[] = [];
  /** Offset of the node clocks behind the local clock, including response latency. */
  let behindMs = Infinity;

  async function follow(name: string): Promise<void> {
    followed.add(name);
    let next = 0;
    while (!signal.aborted) {
      next = await poll(name, next);
      await wait();
    }
  }

  /** Returns the cursor for the next poll. */
  async function poll(name: string, since: number): Promise<number> {
    try {
      const trace = parseTrace(await fetchTrace(name, since));
      take(trace);
      onError(undefined);
      return trace.head.next ?? since;
    } catch (error) {
      onError(error);
      return since;
    }
  }

  function take(trace: Trace): void {
    buffered.push(...alignEvents(trace, 0).filter(isNew));
    buffered.sort((a, b) => a.at - b.at);
    const last = buffered.at(-1);
    if (last) behindMs = Math.min(behindMs, now() - last.at);
    const until = now() - behindMs - BUFFER_MS;
    timeline.add(buffered.filter(({ at }) => at <= until));
    buffered = buffered.filter(({ at }) => at > until);
    for (const name of trace.head.nodes) if (!followed.has(name)) void follow(name);
  }

  /** Filters duplicates: every response reports an unreachable node as down. */
  function isNew(event: TraceEvent): boolean {
    if (event.kind !== 'life' && event.kind !== 'state') return true;
    const before = lives.get(event.node);
    const life = event.kind === 'life' ? event.is : 'running';
    lives.set(event.node, life);
    return event.kind === 'state' || before !== life;
  }

  for (const name of nodes) void follow(name);
  return { timeline, present: () => now() - behindMs - LAG_MS };
}
