// The clock of a log that is recovered a year after its last event.
import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { newKey, recoverIn } from '../../../testutils/fixtures/recovery.ts';
import { add, isReady, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { setRetention } from '../administration/retention/service.ts';
import { archiveFiles } from '../archive/open-archive.ts';
import { type ObjectStore } from '../archive/store/object-store.ts';

const YEAR_MS = 365 * 86_400_000;
const inYears = (years: number) => () => Date.now() + years * YEAR_MS;

const CLOCKS = {
  right: () => Promise.resolve(inYears(1)()),
  silent: () => Promise.resolve(undefined),
  unreachable: () => Promise.reject(new Error('no route')),
};

interface Case {
  /** The clocks of the two stores. A directory has none. */
  readonly from?: keyof typeof CLOCKS;
  readonly archive?: keyof typeof CLOCKS;
  /** The years that have passed by the machine's clock, in the recovery and at the next start. */
  readonly years?: readonly [recovery: number, start: number];
  readonly warning?: RegExp;
  readonly isPaused: boolean;
}

it.each<[string, Case]>([
  ['resumes expiry after a recovery from a bucket', { from: 'right', isPaused: false }],
  ['resumes expiry after a recovery from a directory into a bucket', { archive: 'right', isPaused: false }],
  ['names the missing step without a bucket', { warning: /no bucket.*confirm-clock/, isPaused: true }],
  [
    'names the missing step if no bucket tells its time',
    { from: 'silent', archive: 'unreachable', warning: /no bucket.*confirm-clock/, isPaused: true },
  ],
  [
    'deletes nothing if the clock is ahead of the bucket',
    { from: 'right', years: [3, 3], warning: /clock shows.*but that of/, isPaused: true },
  ],
  ['deletes nothing if the clock jumps after the recovery', { from: 'right', years: [1, 3], isPaused: true }],
])('%s', (_, { from, archive, years: [recovery, start] = [1, 1], warning, isPaused }) =>
  withTestCluster(async (cluster) => {
    const [store, next] = [memoryObjectStore(), memoryObjectStore()];
    const old = await cluster.start('a', { archive: { store, everyMs: 20 } });
    await until('it is ready', () => isReady(old));
    await setRetention(old.node, { lifetimeMs: 2 * YEAR_MS });
    await add(old, 'payment');
    await cluster.stopGracefully(old);

    const withClock = (one: ObjectStore, clock: Case['from']) =>
      clock ? { ...one, time: CLOCKS[clock] } : one;
    const { warnings } = await recoverIn(cluster, 'b', {
      from: archiveFiles(withClock(store, from)),
      archive: withClock(next, archive),
      acceptsDataLoss: true,
      now: inYears(recovery),
    });
    expect(warnings.filter((one) => one.includes('clock'))).toEqual(
      warning ? [expect.stringMatching(warning)] : [],
    );

    const options = { ...newKey(cluster), now: inYears(start), archive: { store: next, everyMs: 20 } };
    const server = await cluster.start('b', options);
    await until('it is ready', () => isReady(server));
    const { node } = server;
    expect([node.clock.error()?.code, (await node.expiryCutoff()) === 0]).toEqual([
      isPaused ? 'clock-wrong' : undefined,
      isPaused,
    ]);
    expect((await node.reader.payloads([1]))[0]).toBeDefined();
  }),
);
