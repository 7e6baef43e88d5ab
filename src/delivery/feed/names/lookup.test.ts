import { NameLookup, PATIENCE_MS } from './lookup.ts';
import { type Failure } from './route.ts';

const { signal } = new AbortController();
const by = (id: string, tenant = 'acme') => ({ tenant, text: JSON.stringify({ actor: { id } }) });
const named = (id: string, name = 'acme') => ({ actor: { id, name } });
const many = (length: number) => Array.from({ length }, (_, n) => by(`u${n}`));

/** The route gives each ID the name of its tenant. */
function open(fails: (ids: readonly string[]) => Failure['kind'] | false = () => false) {
  const clock = { time: 0 };
  const asked: (readonly string[])[] = [];
  const lookup = new NameLookup(
    (tenant, ids) => {
      asked.push(ids);
      const kind = fails(ids);
      const findings = new Map(ids.map((id) => [id, { name: String(tenant) }]));
      return Promise.resolve(kind ? { kind, reason: 'fails' } : { kind: 'found', findings });
    },
    () => clock.time,
  );
  const find = async (events: ReturnType<typeof by>[], stopAt = Infinity) =>
    (await lookup.find(events, stopAt, signal)).names;
  return { clock, asked, find };
}

it('asks once for each ID of each tenant, and keeps the tenants apart', async () => {
  const { asked, find } = open();
  expect(await find([by('u'), by('u', 'globex'), by('u')])).toEqual([
    named('u'),
    named('u', 'globex'),
    named('u'),
  ]);
  expect(asked).toEqual([['u'], ['u']]);
});

it('asks for 100 IDs at a time, and only once if the time is up', async () => {
  const { asked, find } = open();
  expect(await find(many(250))).toHaveLength(250);
  expect(await find(many(250), 0)).toHaveLength(100);
  expect(asked.map(({ length }) => length)).toEqual([100, 100, 50, 100]);
});

it.each(['a\0b', '\ud800', 'x'.repeat(257)])('sends no ID that a database could refuse: %#', async (id) => {
  const { asked, find } = open();
  expect(await find([by(id)])).toEqual([{ incomplete: true }]);
  expect(asked).toEqual([]);
});

it('names only the first targets of an event', async () => {
  const targets = Array.from({ length: 5_000 }, (_, n) => ({ id: `d${n}` }));
  expect(await open().find([{ tenant: 'acme', text: JSON.stringify({ targets }) }], 0)).toMatchObject([
    { targets: { length: 48 }, incomplete: true },
  ]);
});

it('waits for an ID that fails the route, and then leaves out only that ID', async () => {
  const { clock, find } = open((ids) => ids.includes('u99') && 'failed');
  expect(await find(many(100))).toEqual([]);
  clock.time += PATIENCE_MS - 1;
  expect(await find(many(100))).toEqual([]);
  clock.time++;
  expect((await find(many(100))).slice(98)).toEqual([named('u98'), { incomplete: true }]);
  // Otherwise a writer could add five minutes with each event.
  await find([by('u1')]);
  expect(await find([by('u99')])).toEqual([{ incomplete: true }]);
  clock.time += PATIENCE_MS + 1;
  expect(await find([by('u99')])).toEqual([]);
});

it.each([
  ['fails without IDs too', () => 'failed' as const],
  ['says that it is unavailable', (ids: readonly string[]) => ids.length > 0 && ('unavailable' as const)],
])('keeps waiting for a route that %s', async (_, fails) => {
  const { clock, find } = open(fails);
  for (; clock.time < 5 * PATIENCE_MS; clock.time += PATIENCE_MS) expect(await find([by('u')])).toEqual([]);
});

it('does not wait for names that are too large, and bounds the requests for them', async () => {
  const { asked, find } = open((ids) => ids.length > 0 && 'too-large');
  expect(await find(many(100))).toEqual(many(100).map(() => ({ incomplete: true })));
  expect(asked.length).toBeLessThanOrEqual(30);
});
