// The bounds of a search: which events may happen at which nodes, and how often.
import { assert } from '../../../src/core/base/errors.ts';
import { describeEvent, type Event, type Request } from './node.ts';

/** At most `count` events in all, each at any of the nodes `at`. */
export type Quota = readonly [count: number, at: readonly number[]];

export interface Bounds {
  /** Each request may be made once, at any time. */
  readonly requests?: readonly (readonly [at: number, request: Request])[];
  readonly timeouts?: Quota;
  readonly crashes?: Quota;
  readonly heartbeats?: Quota;
  /** A leader's transfer and its wait for snapshots end, or it loses a peer or its majority. */
  readonly leaderTimeouts?: Quota;
  readonly compactions?: Quota;
  /** The nodes whose writes complete at any later time. The others' writes complete at once. */
  readonly slowDisks: readonly number[];
  /** The highest round of a leader. A round begins with each read and each repair of a log. */
  readonly rounds: number;
  /** The pairs of nodes between which every message is lost. */
  readonly cuts?: readonly (readonly [number, number])[];
}

/** An event that needs no message. It uses up one of the bits of `tokens`, unless that is 0. */
export interface Option {
  readonly at: number;
  readonly event: Event;
  readonly tokens: number;
}

const QUOTAS = ['timeouts', 'crashes', 'heartbeats', 'leaderTimeouts', 'compactions'] as const;

/** Every event that the bounds allow, except deliveries. */
export function optionsOf(bounds: Bounds, ids: readonly number[]): Option[] {
  const options: Option[] = [];
  let usedBits = 0;
  const allow = ([count, nodes]: Quota = [0, []], ...events: Event[]): void => {
    const bits = count === Infinity ? 0 : count;
    const tokens = (2 ** bits - 1) << usedBits;
    usedBits += bits;
    if (count > 0) for (const at of nodes) for (const event of events) options.push({ at, event, tokens });
  };
  const disconnections = ids.map((id): Event => ({ type: 'disconnected', id }));
  allow([Infinity, ids], { type: 'written' }, { type: 'announceCommit' });
  for (const [at, request] of bounds.requests ?? []) allow([1, [at]], request);
  allow(bounds.timeouts, { type: 'timeout' });
  allow(bounds.crashes, { type: 'crash' });
  allow(bounds.heartbeats, { type: 'heartbeat' });
  allow(bounds.leaderTimeouts, { type: 'expiry' }, { type: 'majorityLost' }, ...disconnections);
  allow(bounds.compactions, { type: 'compact' });
  assert(usedBits <= 30, 'the bounds allow more events than a state can count');
  return options;
}

/** The bounds in one line. What the line leaves out does not happen. */
export function describeBounds(bounds: Bounds): string {
  const { requests = [], slowDisks, rounds, cuts = [] } = bounds;
  const parts = requests.map(([at, request]) => describeEvent(at, request));
  for (const name of QUOTAS) {
    const quota = bounds[name];
    if (quota) parts.push(`${name} ${quota[0] === Infinity ? 'unlimited' : quota[0]} at ${quota[1].join()}`);
  }
  parts.push(`slow disks ${slowDisks.join() || 'none'}`, `rounds ${rounds}`);
  return [...parts, ...cuts.map(([a, b]) => `${a} cut from ${b}`)].join('; ');
}
