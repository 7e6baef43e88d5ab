import { setImmediate as settle } from 'node:timers/promises';
import { ANONYMOUS } from './auth.ts';
import { createTurns, STARTS_MAX, TURN_MS } from './turns.ts';

const sender = (tenant: string, bytes: number) => ({
  credential: { ...ANONYMOUS, tenant },
  body: new Uint8Array(bytes),
});
const bulk = sender('a', 100_000);
const small = sender('a', 1);
const other = sender('b', 100_000);

/** Turns in virtual time. `trace` runs the event loop, and returns what has happened in order. */
function simulate() {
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
  function work(name: string, ms: number): void {
    log.push(name);
    now += ms;
  }
  function submit(ms: number, senders: Readonly<Record<string, typeof bulk>>): void {
    for (const [name, request] of Object.entries(senders)) void turns.step(request, () => work(name, ms));
  }
  async function trace(): Promise<string> {
    await settle();
    for (const [what, run] of due) {
      log.push(what);
      run();
      await settle();
    }
    return log.join(' ');
  }
  return { turns, work, submit, trace };
}

it('serves tenants and sizes in rotation, and yields when the time of a turn is used', async () => {
  const { submit, trace } = simulate();
  submit(TURN_MS / 2, { a: bulk, b: bulk, c: bulk, d: bulk, small, other });
  expect(await trace()).toBe('a small | other b | c d |');
});

it('pauses after a long step if others wait', async () => {
  const { submit, trace } = simulate();
  submit(200, { a: bulk, b: bulk });
  expect(await trace()).toBe('a | pause 100 b |');
});

it("gives a tenant's short steps as much time as the long ones of its viewers", async () => {
  const { submit, trace } = simulate();
  const viewer = { ...small, credential: { ...small.credential, isToken: true } };
  submit(TURN_MS, { A: viewer, B: viewer });
  submit(TURN_MS / 4, { a: small, b: small, c: small, d: small, e: small });
  expect(await trace()).toBe('A | a b c d | B | e |');
});

it('counts what a step does after awaiting cached values', async () => {
  const { turns, work, trace } = simulate();
  for (const name of 'ab')
    void turns.start(small, async () => {
      for (let hit = 0; hit < 100; hit++) await Promise.resolve();
      work(name, TURN_MS);
    });
  expect(await trace()).toBe('a | b |');
});

it('holds no turn for a step that waits', async () => {
  const { turns, submit, trace } = simulate();
  void turns.step(small, () => new Promise(() => undefined));
  submit(1, { small });
  expect(await trace()).toBe('small |');
});

it('divides a loop at its pauses, and gives a latecomer no credit', async () => {
  const { turns, work, submit, trace } = simulate();
  async function loop(): Promise<void> {
    for (const name of 'abcde') {
      await turns.pauseFor(small)();
      work(name, TURN_MS);
      if (name === 'c') submit(TURN_MS, { X: other, Y: other });
    }
  }
  void loop();
  expect(await trace()).toBe('a | b | c | X | d | Y | e |');
});

it('refuses only the owner whose queue of new requests is full', async () => {
  const { turns } = simulate();
  for (let count = 0; count <= STARTS_MAX; count++) void turns.start(bulk, () => undefined);
  const outcomes = await Promise.allSettled([bulk, other].map((request) => turns.start(request, () => 1)));
  expect(outcomes).toMatchObject([{ reason: { code: 'busy' } }, { value: 1 }]);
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
