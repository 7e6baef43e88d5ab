// The view at any time must equal a replay of all earlier events, regardless of query order.
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { seededRandom, testSeed } from '../../../testutils/fixtures/random.ts';
import {
  parseTrace,
  type MessageEvent,
  type Trace,
  type TraceEvent,
} from '../../server/consensus/trace/format.ts';
import { emptyView, fold, linkName } from './cluster-view.ts';
import { Timeline } from './timeline.ts';

const SCENARIOS = join(import.meta.dirname, 'scenarios');
const scenarios = readdirSync(SCENARIOS).map((name) =>
  parseTrace(readFileSync(join(SCENARIOS, name), 'utf8')),
);
const nodes = ['n1', 'n2'];
const traceOf = (events: readonly TraceEvent[]): Trace => ({ head: { trace: 1, start: 0, nodes }, events });

/** Repetitions of the scenario. */
const ROUNDS = 8;

it('shows the same state at a time, however it was reached', () => {
  const seed = testSeed();
  const random = seededRandom(seed);
  const [first] = scenarios;
  const { head, events } = first!;
  const length = events.at(-1)!.at;
  const long = Array.from({ length: ROUNDS }, (_, round) =>
    // Events get distinct times, because a late event would otherwise change their order.
    events.map((event, place) => ({ ...event, at: event.at + round * length + place / 1_000 })),
  ).flat();
  const timeline = new Timeline({ head, events: [] });
  // Some events come a little late, as they do from a running cluster.
  const late = [...long].sort((a, b) => a.at - b.at);
  for (let at = 10; at < late.length; at += 97) late.splice(at - 10, 0, ...late.splice(at, 1));
  for (let at = 0; at < late.length; at += 50) {
    timeline.add(late.slice(at, at + 50));
    timeline.viewAt(random.below(ROUNDS * length));
  }
  for (let tries = 0; tries < 20; tries += 1) {
    const time = random.below(ROUNDS * length);
    const obvious = long.filter((event) => event.at <= time);
    expect({ seed, time, view: timeline.viewAt(time) }).toEqual({
      seed,
      time,
      view: obvious.reduce(fold, emptyView(head.nodes)),
    });
  }
});

it('evicts the oldest events at the size limit', () => {
  const timeline = new Timeline(traceOf([{ kind: 'life', at: 0, node: 'n1', is: 'paused' }]));
  const message = { from: 'n1', to: 'n2', type: 'Heartbeat', term: 1, index: 0, entries: 0 } as const;
  for (let at = 0; at < 210; at += 1)
    timeline.add(
      Array.from({ length: 1_000 }, (_, more): TraceEvent => ({
        kind: 'sent',
        at: 1_000 * at + more,
        ...message,
      })),
    );
  expect(timeline.begin).toBeGreaterThan(0);
  expect(timeline.end).toBe(209_999);
  expect(timeline.viewAt(timeline.end).nodes[0]!.life).toBe('paused');
});

describe('a message', () => {
  const way = { from: 'n1', to: 'n2', type: 'AppendEntries', term: 1, index: 5, entries: 1 } as const;
  const event = (kind: MessageEvent['kind'], at: number, more = {}): MessageEvent => ({
    kind,
    at,
    ...way,
    ...more,
  });
  const at = (time: number, ...events: readonly TraceEvent[]) =>
    new Timeline(traceOf(events)).flightsAt(time, 10).map(({ progress, isLost }) => [progress, isLost]);

  it('is in flight until it arrives', () => {
    const events = [event('sent', 100), event('received', 200)];
    expect(at(99, ...events)).toEqual([]);
    expect(at(125, ...events)).toEqual([[0.25, false]]);
    expect(at(200, ...events)).toEqual([]);
    expect(at(150, event('sent', 100, { due: 200 }))).toEqual([[0.5, false]]);
  });

  it('is displayed for a minimum duration', () => {
    expect(at(105, event('sent', 100), event('received', 100.1))).toEqual([[0.5, false]]);
  });

  it('ends where it was lost', () => {
    const events = [event('sent', 100, { id: 7, due: 200 }), event('lost', 150, { id: 7 })];
    expect(at(125, ...events)).toEqual([[0.25, false]]);
    expect(at(155, ...events)).toEqual([[0.5, true]]);
    expect(at(170, ...events)).toEqual([]);
  });

  it('is matched by id, or else to the latest identical send', () => {
    const twice = [event('sent', 0), event('sent', 50), event('received', 60)];
    expect(at(55, ...twice)).toEqual([[0.5, false]]);
    const numbered = [
      event('sent', 0, { id: 1 }),
      event('sent', 50, { id: 2 }),
      event('received', 100, { id: 1 }),
    ];
    expect(at(25, ...numbered)).toEqual([[0.25, false]]);
  });
});

it('steps between events, skipping heartbeats', () => {
  const beat = { from: 'n1', to: 'n2', type: 'Heartbeat', term: 1, index: 0, entries: 0 } as const;
  const timeline = new Timeline(
    traceOf([
      { kind: 'note', at: 10, text: 'one' },
      { kind: 'sent', at: 20, ...beat },
      { kind: 'link', at: 30, from: 'n1', to: 'n2', isCut: true },
      { kind: 'add', at: 40, node: 'n1', by: 'client', events: 2 },
    ]),
  );
  expect(timeline.stepFrom(10, 'forth')).toBe(30);
  expect(timeline.stepFrom(30, 'forth')).toBe(40);
  expect(timeline.stepFrom(35, 'back')).toBe(30);
  expect(timeline.stepFrom(30, 'back')).toBe(10);
  expect(timeline.viewAt(30).cuts).toEqual(new Set([linkName('n1', 'n2')]));
  expect(timeline.eventsUntil(40, 2).map(({ text }) => text)).toEqual([
    'link from n1 to n2 is cut',
    'n1 receives 2 events from a client',
  ]);
});

it.each(scenarios.map((scenario) => [scenario.head.title, scenario] as const))(
  'converges on a new leader in scenario: %s',
  (_, scenario) => {
    const timeline = new Timeline(scenario);
    const last = timeline.viewAt(timeline.end);
    const leaders = last.nodes.filter(({ role }) => role === 'leader');
    expect(leaders).toHaveLength(1);
    expect(last.nodes.every(({ life, leader }) => life === 'running' && leader === leaders[0]!.name)).toBe(
      true,
    );
    expect(new Set(last.nodes.map(({ committed }) => committed)).size).toBe(1);
    const first = timeline.viewAt(0).nodes.find(({ role }) => role === 'leader');
    expect(first?.name).not.toBe(leaders[0]!.name);
  },
);
