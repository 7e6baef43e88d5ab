// Cluster trace format: leadership changes and messages as JSON Lines, a header followed by events
// in time order. See docs/tutorials/local-cluster.md#record-a-trace.
//
// Traces contain event counts but never payloads. This module also runs in browsers, so it uses
// zod/mini.
import * as z from 'zod/mini';
import { decodeJson } from '../../../core/crypto/encoding.ts';
import { QedError } from '../../../core/base/errors.ts';
import { MESSAGE_TYPES } from '../raft/messages.ts';

/** Upper bound on the cluster size. */
const TRACE_NODES_MAX = 32;
const TRACE_EVENTS_MAX = 1_000_000;
/** Maximum line length in characters. */
export const TRACE_LINE_MAX = 2_000;

const name = z.string().check(z.minLength(1), z.maxLength(64));
/** Terms, log indexes and counts. */
const count = z.int().check(z.minimum(0));
/** Milliseconds since the start of the trace. Fractions are allowed. */
const at = z.number().check(z.minimum(0), z.maximum(Number.MAX_SAFE_INTEGER));

const head = z.strictObject({
  /** The version of the format. */
  trace: z.literal(1),
  /** When the trace begins, in milliseconds since 1970. */
  start: z.number().check(z.minimum(0), z.maximum(8.64e15)),
  nodes: z.array(name).check(z.maxLength(TRACE_NODES_MAX)),
  title: z.optional(z.string().check(z.maxLength(200))),
  /** The recording node, whose clock the timestamps use. */
  by: z.optional(name),
  /** Cursor for the next request of a live trace. */
  next: z.optional(count),
});

/** A node's full state rather than a delta, so that a trace can start at any point. */
const state = z.strictObject({
  kind: z.literal('state'),
  at,
  node: name,
  role: z.enum(['follower', 'candidate', 'leader']),
  term: count,
  /** The leader as seen by this node. */
  leader: z.nullable(name),
  /** Last, commit and applied indexes. */
  last: count,
  committed: count,
  applied: count,
});

/** A message event. Only the node that drops a message records its loss. */
const message = z.strictObject({
  kind: z.enum(['sent', 'received', 'lost']),
  at,
  from: name,
  to: name,
  type: z.enum(MESSAGE_TYPES),
  term: count,
  index: count,
  /** How many log entries it carries. */
  entries: count,
  /** True if a vote or append was rejected. */
  reject: z.optional(z.boolean()),
  /**
   * Correlates the events of one message. If absent, a receive matches the latest identical send on
   * the same link.
   */
  id: z.optional(count),
  /** Scheduled arrival time of a `sent` event. Available in simulations. */
  due: z.optional(at),
});

/** A client or a gateway has added events through this node. */
const add = z.strictObject({
  kind: z.literal('add'),
  at,
  node: name,
  by: z.enum(['client', 'gateway']),
  events: count,
});

/** A change of process state. */
const life = z.strictObject({
  kind: z.literal('life'),
  at,
  node: name,
  is: z.enum(['running', 'paused', 'down']),
});

/** A one-way link was cut or restored. */
const link = z.strictObject({ kind: z.literal('link'), at, from: name, to: name, isCut: z.boolean() });

/** A caption shown in the viewer. */
const note = z.strictObject({ kind: z.literal('note'), at, text: z.string().check(z.maxLength(500)) });

const event = z.discriminatedUnion('kind', [state, message, add, life, link, note]);

export type TraceHeader = z.infer<typeof head>;
export type TraceEvent = z.infer<typeof event>;
export type StateEvent = z.infer<typeof state>;
export type LifeEvent = z.infer<typeof life>;
export type MessageEvent = z.infer<typeof message>;

export interface Trace {
  readonly head: TraceHeader;
  readonly events: readonly TraceEvent[];
}

export function isMessage(one: TraceEvent): one is MessageEvent {
  return one.kind === 'sent' || one.kind === 'received' || one.kind === 'lost';
}

/**
 * Throws `trace-malformed` with the first invalid line number. Ignores an unterminated last line,
 * which a crash can leave.
 */
export function parseTrace(text: string): Trace {
  const lines = text.split('\n').slice(0, -1);
  if (lines.length > TRACE_EVENTS_MAX + 1)
    throw new QedError('trace-malformed', `a trace has at most ${TRACE_EVENTS_MAX} events`);
  const [first = '', ...rest] = lines;
  return { head: parseLine(head, first, 1), events: rest.map((line, i) => parseLine(event, line, i + 2)) };
}

export const parseTraceHeader = (line: string): TraceHeader => parseLine(head, line, 1);

function parseLine<Schema extends z.ZodMiniType>(
  schema: Schema,
  line: string,
  number: number,
): z.infer<Schema> {
  const { data, error } = schema.safeParse(line.length <= TRACE_LINE_MAX ? decodeJson(line) : undefined);
  if (!error) return data;
  const [issue] = error.issues;
  const field = issue && issue.path.length > 0 ? ` (${issue.path.join('.')})` : '';
  const what = number === 1 ? 'a trace header' : 'a trace event';
  throw new QedError('trace-malformed', `line ${number} is not ${what}${field}`);
}

export function formatTrace({ head: first, events }: Trace): string {
  return [first, ...events].map((line) => `${JSON.stringify(line)}\n`).join('');
}

/** Placeholder trace for an unreachable node, with only its process state if known. */
export function formatUnreachable(
  node: string,
  is: LifeEvent['is'] | undefined,
  now: number,
  next: number,
): string {
  const head: TraceHeader = { trace: 1, start: now, nodes: [], by: node, next };
  return formatTrace({ head, events: is ? [{ kind: 'life', at: 0, node, is }] : [] });
}
