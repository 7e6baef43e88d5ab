// A search of the last hour does the same work however many older events the log has.
import { replaceMethod } from '../../../testutils/fakes/replace-method.ts';
import { administrators, postAs } from '../../../testutils/fixtures/api-client.ts';
import { buildColumns, nodeSearch } from '../../../testutils/fixtures/node-search.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { ReadScheduler } from '../runtime/read/read-scheduler.ts';
import { NOTHING_UNSEARCHED } from '../../core/search/wire.ts';
import { ColumnFiles } from '../storage/column-cache/column-files.ts';

const SEGMENT = 256;
const HOUR = 3_600_000;
const RECENT_EVENTS = 32;
/** Every so many events belong to the tenant `small`, whose chain competes with the columns. */
const SMALL_SHARE = 16;

interface Scenario {
  /** Whether the old events were logged within the last hour. */
  readonly isImported: boolean;
  /** The member that has an event's time. `when` is not detected without a rule. */
  readonly member: 'time' | 'when';
  readonly hasRule?: boolean;
  readonly hasErasures?: boolean;
}

const opened: TestApi[] = [];
afterEach(() => Promise.all(opened.splice(0).map((api) => api.close())));

async function openLog(oldSegments: number, { isImported, member, hasRule, hasErasures }: Scenario) {
  let now = Date.now();
  const api = await openTestApi({
    segmentLength: SEGMENT,
    withoutLoops: true,
    now: () => now,
    api: { access: administrators('k') },
  });
  opened.push(api);
  const post = async (path: string, body: object) =>
    expect((await postAs(api, 'k', path, body)).statusCode).toBe(201);
  const add = (length: number, time: number) =>
    post('/events/bulk', {
      events: Array.from({ length }, (_, i) => ({
        json: { [member]: new Date(time).toISOString(), seen: new Date(now).toISOString(), status: 200 },
        tenant: i % SMALL_SHARE === 0 ? 'small' : time < now && i % SMALL_SHARE >= 10 ? 'medium' : 'large',
      })),
    });
  const setRule = (pointer: string, tenant?: string) =>
    post('/rules', { tenant, rules: [{ name: 'date', pointer, type: 'date' }] });
  /** Erases one event of the tenant `large`. */
  const erase = (version: number) =>
    post('/erasures', { ranges: [[version, version]], reason: 'r', tenant: 'large' });

  await add(1, now - 48 * HOUR);
  for (let segment = 1; segment <= oldSegments; segment++)
    await add(segment * SEGMENT - api.state.balloon.size, now - 48 * HOUR);
  if (!isImported) now += 2 * HOUR;
  await add(RECENT_EVENTS, now);
  if (hasRule) await setRule(`/${member}`);
  if (hasErasures) for (let segment = 0; segment < oldSegments; segment++) await erase(segment * SEGMENT + 7);
  await buildColumns(api);
  return { api, search: nodeSearch(api, 'k'), setRule, erase };
}

/** Counts the steps, the answers from columns or payloads, and the passes over row tables. */
async function workOf({ state }: TestApi, search: () => Promise<void>) {
  const work = { scheduled: 0, answers: 0, tables: 0 };
  const restores = [
    replaceMethod(ReadScheduler.prototype, 'schedule', (schedule, ...args) => {
      work.scheduled += 1;
      return schedule(...args);
    }),
    replaceMethod(state.search, 'answer', (answer, ...args) => {
      work.answers += 1;
      return answer(...args);
    }),
    replaceMethod(ColumnFiles.prototype, 'tableOf', (tableOf, file) => {
      work.tables += 1;
      return tableOf(file);
    }),
  ];
  // Notes have timeouts, which would make the counts depend on the machine's load.
  jest.useFakeTimers({
    doNotFake: ['nextTick', 'setImmediate', 'queueMicrotask', 'performance', 'hrtime', 'Date'],
  });
  try {
    await search();
  } finally {
    jest.useRealTimers();
    for (const restore of restores) restore();
  }
  return work;
}

async function workOfLastHour(oldSegments: number, scenario: Scenario) {
  const { api, search } = await openLog(oldSegments, scenario);
  const { isImported, hasRule = false, hasErasures = false } = scenario;

  async function check(time: 'event' | 'log', tenant: string | undefined, count: number): Promise<void> {
    const asked = { q: 'status=200', since: '1h', time, ...(tenant && { tenant }) };
    const erased = isImported && hasErasures && tenant !== 'small' ? oldSegments : 0;
    const unsearched = { ...NOTHING_UNSEARCHED, erased };
    expect(await search.stats({ ...asked, buckets: 10 })).toMatchObject({ count, unsearched });
    for (const page of [{ order: 'asc', limit: 20 }, { order: 'desc', limit: 20 }, { sort: 'time' }] as const)
      expect(await search.all({ ...asked, ...page })).toMatchObject({
        versions: { length: count },
        unsearched,
      });
    expect((await search.page({ ...asked, q: 'staus=200' })).notes).toMatchObject([
      { kind: 'unknown-field' },
    ]);
  }
  // With unreadable events in each file, the chain of `small` costs less, and grows with the log.
  const followsChain = isImported && hasErasures;
  if (followsChain) await check('event', 'small', RECENT_EVENTS / SMALL_SHARE);
  async function checkAll(): Promise<void> {
    for (const time of isImported ? (['event'] as const) : (['event', 'log'] as const)) {
      await check(time, undefined, RECENT_EVENTS);
      if (!followsChain) await check(time, 'small', RECENT_EVENTS / SMALL_SHARE);
      await check(time, 'large', RECENT_EVENTS - RECENT_EVENTS / SMALL_SHARE);
    }
  }
  // Only then does the first search have anything to cache.
  if (hasRule || hasErasures) await workOf(api, checkAll);
  return workOf(api, checkAll);
}

it.each<Scenario>([
  { isImported: false, member: 'time' },
  { isImported: false, member: 'when', hasRule: true, hasErasures: true },
  { isImported: true, member: 'time' },
  { isImported: true, member: 'time', hasRule: true, hasErasures: true },
  { isImported: true, member: 'when', hasRule: true },
])('searches the last hour with the same work in a longer log: %j', async (scenario) => {
  expect(await workOfLastHour(6, scenario)).toEqual(await workOfLastHour(2, scenario));
});

it("lets one tenant's search spare the next one the times of the old files", async () => {
  async function workOfSecondTenant(oldSegments: number) {
    const { api, search } = await openLog(oldSegments, { isImported: true, member: 'time', hasRule: true });
    await search.stats({ since: '1h', tenant: 'medium' });
    return workOf(api, async () => {
      await search.stats({ since: '1h', tenant: 'large' });
    });
  }
  expect(await workOfSecondTenant(6)).toEqual(await workOfSecondTenant(2));
});

it("counts a large tenant's unreadable events in each old file only once", async () => {
  const { api, search } = await openLog(6, { isImported: true, member: 'time', hasErasures: true });
  async function count(): Promise<void> {
    expect(await search.stats({ since: '1h', tenant: 'large' })).toMatchObject({ unsearched: { erased: 6 } });
  }
  await count();
  expect(await workOf(api, count)).toMatchObject({ tables: 0 });
});

it('follows later erasures and date rules in the files that it has skipped', async () => {
  const { search, setRule, erase } = await openLog(2, {
    isImported: true,
    member: 'time',
    hasErasures: true,
  });
  async function expectLastHour(count: number, erased: number, from = 0): Promise<void> {
    for (let repeat = 0; repeat < 2; repeat++)
      expect(await search.stats({ since: '1h', from })).toMatchObject({ count, unsearched: { erased } });
  }
  await expectLastHour(RECENT_EVENTS, 2);
  await erase(8);
  await expectLastHour(RECENT_EVENTS, 3);
  await expectLastHour(RECENT_EVENTS, 2, 8);
  await setRule('/time');
  await expectLastHour(RECENT_EVENTS, 3);
  await setRule('/seen');
  await expectLastHour((await search.stats({})).count, 3);
});
