// Threat 21: stores that serve unsigned or conflicting snapshots, lose snapshots, lag or are down.
import { parseSignedSnapshot, type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { type AlertInput } from '../runtime/alerts/alerts.ts';
import { trackReadiness, type Readiness } from '../runtime/readiness.ts';
import { watchConditions } from '../runtime/alerts/conditions.ts';
import { type Standing } from '../runtime/snapshots/head-tracker.ts';
import { openMemoryStore } from '../../src/server/storage/memory.ts';
import { openInventory } from './inventory.ts';
import { watchStore, type StoreWatch, type StoreWatchOptions } from './cross-check.ts';
import { NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { logOf } from '../../testutils/fakes/stub-log.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';

const log = logOf(40);
const other = logOf(40, 7);
const snapshotOf = (version: number, of = log): SignedSnapshot =>
  parseSignedSnapshot(of.signedSnapshot(version));
const range = (from: number, to: number): SignedSnapshot[] =>
  Array.from({ length: to - from }, (_, at) => snapshotOf(from + at));

interface World {
  holds: SignedSnapshot[];
  fails: QedError | undefined;
  /** Fails only requests for a single snapshot. */
  lookupFails?: QedError | undefined;
  turns: number;
  /** Number of requests for a single snapshot. */
  lookups: number;
  hasRoom: boolean;
  /** What the log's only node lists, or undefined while that node is down. */
  listed: SignedSnapshot[] | undefined;
  skewMs: number;
  readonly signed: number[];
  readonly alerts: AlertInput[];
  readonly cleared: string[];
}

const open: StoreWatch[] = [];
afterEach(async () => {
  await Promise.all(open.splice(0).map((one) => one.close()));
});

async function start(
  holds: SignedSnapshot[],
  options: Partial<StoreWatchOptions> = {},
  state = openMemoryStore(),
): Promise<{ at: World; watch: StoreWatch; readiness: Readiness }> {
  const at: World = {
    holds,
    fails: undefined,
    turns: 0,
    lookups: 0,
    hasRoom: true,
    listed: range(0, 40),
    skewMs: 0,
    signed: [],
    alerts: [],
    cleared: [],
  };
  const now = (): number => performance.now() + at.skewMs;
  const raise = (alert: AlertInput): void => {
    if (!at.alerts.some(({ kind, subject }) => kind === alert.kind && subject === alert.subject))
      at.alerts.push(alert);
  };
  const published = (from: number, limit: number) =>
    at.listed
      ? Promise.resolve(at.listed.filter(({ snapshot }) => snapshot.version >= from).slice(0, limit))
      : Promise.reject(new QedError('unreachable', 'no'));
  const readiness = trackReadiness(now);
  const watch = watchStore({
    readiness,
    url: 'http://store',
    store: {
      published(from, limit) {
        at.turns += 1;
        if (limit === 1) at.lookups += 1;
        if (limit === 1 && at.lookupFails) return Promise.reject(at.lookupFails);
        if (at.fails) return Promise.reject(at.fails);
        return Promise.resolve(at.holds.filter(({ snapshot }) => snapshot.version >= from).slice(0, limit));
      },
    },
    log: log.trust.log,
    primitives: NATIVE,
    inventory: await openInventory(state, Uint8Array.of(1)),
    nodeLists: () => Promise.resolve([{ url: 'http://node', published }]),
    standingOf: () => Promise.resolve('proven'),
    logSize: () => 0,
    onFailure: () => undefined,
    onSigned(list) {
      at.signed.push(...list.map(({ snapshot }) => snapshot.version));
      return Promise.resolve();
    },
    hasRoom: () => at.hasRoom,
    raise,
    conditions: watchConditions({
      raise,
      clear: (kind, subject) => void at.cleared.push(`${kind} ${subject}`),
      now,
    }),
    now,
    timing: { everyMs: 2 },
    ...options,
  });
  open.push(watch);
  return { at, watch, readiness };
}

const turnsOn = async (at: World): Promise<void> => {
  const before = at.turns;
  await until('three polls', () => at.turns >= before + 3);
};
const kinds = ({ alerts }: World): string[] =>
  alerts.map(({ kind, subject, code }) => `${kind} ${subject} ${code}`);

const GAP = ['lag store http://store gap undefined'];

it('raises no alert for a store that matches gossip in any order', async () => {
  const { at, watch } = await start(range(0, 10));
  for (const one of range(5, 20)) watch.expect(one);
  await turnsOn(at);
  at.holds = range(0, 30);
  await turnsOn(at);
  at.skewMs += 30_000;
  await turnsOn(at);
  expect([kinds(at), at.signed.length]).toEqual([[], 30]);
});

it('forwards every signed snapshot, even one that conflicts with gossip', async () => {
  const { at, watch } = await start([...range(0, 5), snapshotOf(5, other)]);
  for (const one of range(0, 6)) watch.expect(one);
  await turnsOn(at);
  expect(at.signed).toEqual([0, 1, 2, 3, 4, 5]);
  at.skewMs += 30_000;
  await turnsOn(at);
  expect(kinds(at)).toEqual(['inconsistent store http://store version 5 snapshot-mismatch']);
});

it('forwards a snapshot that is inserted among those already read, once', async () => {
  const { at } = await start([...range(2, 5), ...range(6, 10)]);
  await turnsOn(at);
  at.holds = [snapshotOf(0, other), ...range(2, 5), snapshotOf(5, other), ...range(6, 10)];
  await until('both are read', () => at.signed.length >= 9);
  expect(at.signed).toEqual([2, 3, 4, 6, 7, 8, 9, 0, 5]);
});

it('forwards a snapshot that replaces one already read', async () => {
  const { at } = await start(range(0, 5));
  await turnsOn(at);
  at.holds = [...range(0, 2), snapshotOf(2, other), ...range(3, 5)];
  await until('it is read', () => at.signed.length >= 6);
  at.holds = [...range(1, 2), snapshotOf(2, other), ...range(3, 6)];
  await until('the next is read', () => at.signed.includes(5));
  expect(at.signed.slice(0, 6)).toEqual([0, 1, 2, 3, 4, 2]);
});

it.each([
  ['entry', { snapshot: { ...snapshotOf(2).snapshot, hyperDigest: new Uint8Array(32) } }],
  ['checkpoint', { checkpoint: snapshotOf(2, other).checkpoint }],
])('detects a changed %s in a snapshot already read', async (_name, change) => {
  const { at } = await start(range(0, 5));
  await turnsOn(at);
  at.holds = [...range(0, 2), { ...snapshotOf(2), ...change }, ...range(3, 5)];
  await until('an alert is raised', () => at.alerts.length > 0);
  expect(kinds(at)).toEqual(['inconsistent store http://store version 2 snapshot-mismatch']);
  expect(at.signed).toEqual([0, 1, 2, 3, 4]);
});

it('reports a snapshot of another key', async () => {
  const { at } = await start([snapshotOf(0, signedLog([[new Uint8Array(32)]], { seed: 2 }))]);
  await turnsOn(at);
  expect([kinds(at), at.signed]).toEqual([['inconsistent store http://store version 0 note-unsigned'], []]);
});

it('reports the store of another origin as a mistake of configuration', async () => {
  const { at } = await start([
    snapshotOf(0, signedLog([[new Uint8Array(32)]], { origin: 'example.org/old' })),
  ]);
  await turnsOn(at);
  expect(kinds(at)).toEqual(['outage store http://store trust-outdated']);
  expect(at.alerts[0]!.message).toContain('the store belongs to example.org/old, not example.org/log');
});

it('finds insertions in every page, even more than a page of them', async () => {
  const long = logOf(600);
  const all = Array.from({ length: 600 }, (_, version) => snapshotOf(version, long));
  const { at } = await start(all.filter((_, version) => version >= 300 && version !== 580));
  await until('the store is read', () => at.signed.length >= 299);
  at.holds = all;
  await until('the insertions are read', () => at.signed.length >= 600);
  expect([new Set(at.signed).size, at.signed.length]).toEqual([600, 600]);
});

it('waits while the receiver has no room, without blaming the store', async () => {
  const { at, watch } = await start(range(0, 3));
  await turnsOn(at);
  at.hasRoom = false;
  at.holds = range(0, 6);
  watch.expect(snapshotOf(5));
  at.skewMs += 30_000;
  await turnsOn(at);
  expect([kinds(at), at.signed.length]).toEqual([[], 3]);
  at.hasRoom = true;
  await until('the rest is read', () => at.signed.length === 6);
});

it('detects a snapshot that the log has not signed', async () => {
  const forged = snapshotOf(3);
  const { at } = await start([
    ...range(0, 3),
    { ...forged, snapshot: { ...forged.snapshot, time: forged.snapshot.time + 1 } },
    snapshotOf(4),
  ]);
  await turnsOn(at);
  expect(kinds(at)).toEqual(['inconsistent store http://store version 3 snapshot-mismatch']);
  expect(at.signed).toEqual([0, 1, 2, 4]);
});

it('reports missing snapshots, except late ones and those predating the store', async () => {
  const { at, watch } = await start([...range(10, 14), ...range(15, 20)]);
  for (const one of range(5, 20)) watch.expect(one);
  await turnsOn(at);
  at.holds = range(10, 20);
  at.skewMs += 30_000;
  await turnsOn(at);
  expect(kinds(at)).toEqual([]);
  at.holds = [...range(10, 22), ...range(23, 25)];
  for (const one of range(20, 25)) watch.expect(one);
  await turnsOn(at);
  at.skewMs += 30_000;
  await until('the gap is detected', () => at.alerts.length > 0);
  expect(kinds(at)).toEqual(GAP);
  expect(at.alerts[0]?.message).toContain('version 22');
  expect(watch.stats().missing).toBe(1);
  at.holds = range(10, 25);
  await until('the gap is filled', () => at.cleared.includes('lag store http://store gap'));
  expect([kinds(at), watch.stats().missing]).toEqual([GAP, 0]);
});

describe('a snapshot that the store has never listed', () => {
  const others = [...range(0, 2), ...range(3, 5)];
  const forged = { ...snapshotOf(3), checkpoint: snapshotOf(4).checkpoint };

  it.each<[string, Partial<World>, Record<number, Standing>, number]>([
    ['is excused if no node lists it, and it is proven', {}, {}, 0],
    ['is a gap if a node lists it', { listed: range(0, 5) }, {}, 1],
    ['is a gap if no node responds', { listed: undefined }, {}, 1],
    ['is a gap if the lists of the nodes end before it', { listed: range(0, 2) }, {}, 1],
    ['is a gap if it is not proven', {}, { 2: 'unproven' }, 1],
    ['is a gap if it is a fork', {}, { 2: 'forked' }, 1],
    ['is a gap if the later one is not proven', {}, { 3: 'unproven' }, 1],
    ['is a gap if the later one is a fork', {}, { 3: 'forked' }, 1],
    ['is a gap if the later one is not signed', { holds: others.with(2, forged) }, {}, 1],
  ])('%s', async (_name, change, standings, missing) => {
    let proofs = 0;
    const standingOf = ({ snapshot }: SignedSnapshot): Promise<Standing> => {
      proofs += 1;
      return Promise.resolve(standings[snapshot.version] ?? 'proven');
    };
    const { at, watch } = await start(others, { standingOf });
    Object.assign(at, { listed: others }, change);
    watch.expect(snapshotOf(2));
    at.skewMs += 30_000;
    await until('several polls', () => at.turns > 20);
    expect(watch.stats().missing).toBe(missing);
    expect(kinds(at).filter((kind) => kind.includes('gap'))).toEqual(missing ? GAP : []);
    // Each proof of a fork raises an alert.
    if (Object.values(standings).includes('forked')) expect(proofs).toBe(2);
  });

  it('is compared with the snapshot that fills its gap', async () => {
    const { at, watch } = await start(others);
    watch.expect(snapshotOf(2));
    at.skewMs += 30_000;
    await until('the gap is detected', () => at.alerts.length > 0);
    at.holds = range(0, 5).with(2, snapshotOf(2, other));
    await until('the gap is filled', () => at.cleared.length > 0);
    expect(kinds(at)).toEqual([...GAP, 'inconsistent store http://store version 2 snapshot-mismatch']);
  });
});

it('reports a missing snapshot although the request for it failed at first', async () => {
  const { at, watch } = await start([...range(0, 2), ...range(3, 5)]);
  at.lookupFails = new QedError('busy', 'no');
  watch.expect(snapshotOf(2));
  at.skewMs += 30_000;
  await turnsOn(at);
  at.lookupFails = undefined;
  await until('the gap is detected', () => at.alerts.length > 0);
  expect(kinds(at)).toEqual(GAP);
});

it('reports lag until the store catches up', async () => {
  const { at, watch } = await start(range(0, 3));
  for (const one of range(0, 6)) watch.expect(one);
  at.skewMs += 30_000;
  await turnsOn(at);
  expect(kinds(at)).toEqual(['lag store http://store undefined']);
  at.cleared.splice(0);
  at.holds = range(0, 6);
  await until('the alert clears', () => at.cleared.includes('lag store http://store'));
});

it.each([
  ['gone', 'unreachable', 'outage'],
  ['broken', 'store-failed', 'outage'],
  ['talking nonsense', 'proof-malformed', 'inconsistent'],
] as const)('classifies a store that is %s', async (_name, code, kind) => {
  const { at } = await start(range(0, 3));
  await turnsOn(at);
  at.fails = new QedError(code, 'no');
  await turnsOn(at);
  if (kind === 'outage') expect(kinds(at)).toEqual([]);
  at.skewMs += 30_000;
  await until('an alert is raised', () => at.alerts.length > 0);
  expect(kinds(at)).toEqual([`${kind} store http://store ${code}`]);
  at.fails = undefined;
  if (kind === 'outage') await until('it is over', () => at.cleared.includes('outage store http://store'));
});

it.each([
  ['the oldest', range(2, 6), ['snapshot-mismatch']],
  ['all', [], ['snapshot-mismatch']],
  ['some in the middle', [...range(0, 2), ...range(4, 6)], ['snapshot-mismatch']],
  ['the oldest and a later one', [...range(1, 3), ...range(4, 6)], ['snapshot-mismatch']],
  ['the newest', range(0, 5), ['snapshot-mismatch']],
])('checks a store that deletes %s of the snapshots already read', async (_name, left, codes) => {
  const { at } = await start(range(0, 6));
  await turnsOn(at);
  at.holds = left;
  const before = at.turns;
  await until('a relisting', () => at.turns > before + 14);
  expect(at.alerts.map(({ code }) => code)).toEqual(codes);
});

it('does not count a poll that read nothing for lack of room as a success', async () => {
  const { at, readiness } = await start(range(0, 2));
  await turnsOn(at);
  expect(readiness.unmet()).toEqual([]);
  at.hasRoom = false;
  at.skewMs += 61_000;
  await turnsOn(at);
  expect(readiness.unmet()).toMatchObject([{ check: 'store http://store', state: 'overdue' }]);
});

describe('a thinned store', () => {
  /** Ten snapshots an hour: the periods end at the versions 9, 19, … */
  const hourly = signedLog(
    Array.from({ length: 700 }, () => [new Uint8Array(32)]),
    { timeOf: (index) => 1_800_000_000_000 + (index - 1) * 360_000 },
  );
  const all = hourly.snapshots.map(({ version }) => snapshotOf(version, hourly));
  const thinned = (below: number, size = 60) =>
    all.slice(0, size).filter((_, at) => at >= below || at % 10 === 9);
  const without = (list: SignedSnapshot[], version: number) => list.filter((one) => one !== all[version]);
  const rule = { recentSnapshots: 20 };
  const MISMATCH = ['inconsistent store http://store snapshot-mismatch'];
  async function relisted(at: World): Promise<void> {
    const before = at.turns;
    await until('a relisting', () => at.turns > before + 30);
  }
  const unsigned = { ...all[9]!, checkpoint: all[8]!.checkpoint };

  describe.each(['runs', 'is stopped'])('while the agent %s', (mode) => {
    it.each([
      ['by the rule', thinned(40), []],
      ['one snapshot too early', thinned(41), MISMATCH],
      ['without the last of a period', without(thinned(40), 19), MISMATCH],
      ['without its first period', without(thinned(40), 9), MISMATCH],
      ['to an earlier snapshot of a period', without(thinned(0), 19), MISMATCH],
      ['too early, with a far later version', [...thinned(45), all[699]!], MISMATCH],
      ['and replaced by a newer store', all.slice(60, 120), MISMATCH],
      [
        'to a forged snapshot',
        [unsigned, ...thinned(40).slice(1)],
        ['inconsistent store http://store version 9 snapshot-mismatch', ...MISMATCH],
      ],
    ])('is checked when thinned %s', async (_name, left, alerts) => {
      const state = openMemoryStore();
      const first = await start(thinned(0), rule, state);
      await turnsOn(first.at);
      if (mode === 'is stopped') await first.watch.close();
      const { at } = mode === 'runs' ? first : await start(left, rule, state);
      first.at.signed.length = 0;
      at.holds = left;
      await relisted(at);
      expect(kinds(at)).toEqual(alerts);
      expect(at.signed.filter((version) => version < 60)).toEqual([]);
    });
  });

  it('counts late deliveries on later pages before it calls thinning too early', async () => {
    const { at } = await start([...all.slice(0, 300), all[699]!], { recentSnapshots: 660 });
    await relisted(at);
    at.holds = thinned(40, 700);
    await until('all are read', () => at.signed.length === 700);
    await relisted(at);
    expect(kinds(at)).toEqual([]);
  });

  it.each([
    ['is thinned', thinned(40), 15, []],
    ['follows the one that its period has kept', without(thinned(0), 19), 19, []],
    ['has no other of its period', without(thinned(40), 19), 15, GAP],
    ['is recent', without(thinned(40), 45), 45, GAP],
    ['only has a low version', [...without(thinned(40), 45), all[699]!], 45, GAP],
  ])('checks an absent snapshot from gossip that %s', async (_name, holds, version, alerts) => {
    const { at, watch } = await start(holds, rule);
    at.listed = all;
    watch.expect(all[version]!);
    at.skewMs += 30_000;
    await relisted(at);
    expect(kinds(at)).toEqual(alerts);
  });

  it('is read at its end before its backlog, without an alert for what is unread', async () => {
    const pages: number[] = [];
    let room = 1;
    const { at, watch, readiness } = await start(without(all, 309), {
      ...rule,
      logSize: () => 700,
      // Room for the first request of each poll only.
      hasRoom: () => room-- > 0,
      afterPoll: () => Promise.resolve(void (room = 1)),
      onSigned: (list) => Promise.resolve(void pages.push(list.at(-1)!.snapshot.version)),
    });
    for (const version of [309, 699]) watch.expect(all[version]!);
    at.skewMs += 30_000;
    await relisted(at);
    expect([pages, kinds(at), readiness.unmet()]).toEqual([[255, 699], [], []]);
    expect(at.lookups).toBe(0);
  });
});

it('forwards snapshots again after a restart if the agent could not save them', async () => {
  const state = openMemoryStore();
  const first = await start(range(0, 3), { onSigned: () => Promise.reject(new Error('disk full')) }, state);
  await turnsOn(first.at);
  await first.watch.close();
  const { at } = await start(range(0, 3), {}, state);
  await turnsOn(at);
  expect(at.signed).toEqual([0, 1, 2]);
});

it('reports a version that is listed twice', async () => {
  const { at } = await start([...range(0, 3), snapshotOf(2, other)]);
  await turnsOn(at);
  expect(kinds(at)).toEqual(['inconsistent store http://store duplicate snapshot-conflict']);
});

it('repeats the request for a missing snapshot if the receiver had no room for the response', async () => {
  let hasRoom = (): boolean => true;
  const { at, watch } = await start([...range(0, 2), ...range(3, 5)], { hasRoom: () => hasRoom() });
  let refusals = 0;
  hasRoom = () => at.lookups === 0 || refusals++ > 0;
  watch.expect(snapshotOf(2));
  at.skewMs += 30_000;
  await until('the gap is detected', () => at.alerts.length > 0);
  expect([kinds(at), watch.stats().missing]).toEqual([GAP, 1]);
  // The third request is the first examination of the gap.
  expect(at.lookups).toBeGreaterThanOrEqual(3);
});
