// The publisher is healthy only while waiting snapshots make progress.
import { BACKLOG_MS, watchConditions } from '../runtime/alerts/conditions.ts';
import { createWatchdog } from './watchdog.ts';

function setUp() {
  const sink = { delivered: 0, failures: 0, lost: 0, waiting: 0, failure: undefined };
  const at = { now: 0, waitedMs: 0, sink, open: new Set<string>() };
  const now = (): number => at.now;
  const conditions = watchConditions({
    raise: ({ kind, subject }) => void at.open.add(`${kind} ${subject}`),
    clear: (kind, subject) => void at.open.delete(`${kind} ${subject}`),
    now,
  });
  const workers = [{ name: 'sink a', stats: () => sink }];
  const watchdog = createWatchdog({ conditions, now, workers, waitedMs: () => at.waitedMs });
  function after(ms: number): readonly string[] {
    at.now += ms;
    watchdog.watch();
    return [...at.open];
  }
  return { at, watchdog, after };
}

it('reports a sink that neither fails nor delivers, but not an idle or a busy one', () => {
  const { at, after } = setUp();
  expect([after(0), after(60_000)]).toEqual([[], []]);
  at.sink.waiting = 5;
  expect([after(0), after(29_000), after(1_000)]).toEqual([[], [], ['outage sink a']]);
  for (let batch = 0; batch < 3; batch++) {
    at.sink.delivered += 1;
    expect([after(0), after(20_000)]).toEqual([[], []]);
  }
});

it('reports snapshots from gossip that wait too long or are dropped', () => {
  const { at, watchdog, after } = setUp();
  at.waitedMs = BACKLOG_MS;
  watchdog.drop();
  expect(after(0)).toEqual(['outage verification', 'outage backlog']);
  at.waitedMs = 0;
  expect(after(60_000)).toEqual([]);
});
