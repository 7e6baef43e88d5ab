import { ANONYMOUS } from '../../http/auth.ts';
import { createTurns, TURN_MS } from './turns.ts';

const sender = (tenant: string, bytes: number) => ({
  credential: { ...ANONYMOUS, tenant },
  body: new Uint8Array(bytes),
});
const [bulk, small, other] = [sender('a', 100_000), sender('a', 1), sender('b', 100_000)];

/** Submits steps that take `ms` each, and returns what happens in order. */
function trace(ms: number, senders: Readonly<Record<string, typeof bulk>>): string {
  let now = 0;
  const log: string[] = [];
  const due: [string, () => void][] = [];
  const turns = createTurns({
    now: () => now,
    soon: (run) => void due.push(['|', run]),
    after(delay, run) {
      due.push([`pause ${delay}`, run]);
      return () => undefined;
    },
  });
  for (const [name, request] of Object.entries(senders))
    void turns.step(request, () => {
      log.push(name);
      now += ms;
    });
  for (const [what, run] of due) {
    log.push(what);
    run();
  }
  return log.join(' ');
}

it('serves tenants and sizes in rotation, and yields when the time of a turn is used', () => {
  expect(trace(TURN_MS / 2, { a: bulk, b: bulk, c: bulk, d: bulk, small, other })).toBe(
    'a b | c small | other d |',
  );
});

it('pauses after a long step if others wait', () => {
  expect(trace(200, { a: bulk, b: bulk })).toBe('a | pause 100 b |');
});

it('runs one exclusive task of a queue at a time, also after a failure', async () => {
  const turns = createTurns();
  const started: string[] = [];
  const start = (request: typeof bulk, name: string) =>
    turns.exclusive(request, () => Promise.resolve(started.push(name)));
  const first = turns.exclusive(bulk, async () => {
    await start(small, 'small');
    await start(other, 'other');
    throw new Error('failed');
  });
  await Promise.all([expect(first).rejects.toThrow('failed'), start(bulk, 'second')]);
  expect(started).toEqual(['small', 'other', 'second']);
});
