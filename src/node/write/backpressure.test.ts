// Whole nodes in virtual time. A segment has 256 events, and the lag may be 384, or 32 if searched.
import { countOf } from '../../../testutils/fixtures/column-files.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { Bucket } from '../../../testutils/maintenance-sim/bucket.ts';
import { Member } from '../../../testutils/maintenance-sim/member.ts';
import { ReplicatedLog } from '../../../testutils/maintenance-sim/replicated-log.ts';
import { virtualProcess } from '../../../testutils/maintenance-sim/virtual-process.ts';
import { pollUntil, sleep } from '../../base/sleep.ts';
import { PEER_VERSION } from '../../base/versions.ts';

const FOREVER_MS = 3_600_000;

async function withNodes(length: number, test: (...members: Member[]) => Promise<void>): Promise<void> {
  const random = seededRandom(1);
  const time = virtualProcess(random);
  const onChange = () => undefined;
  const shared = {
    random,
    onChange,
    log: new ReplicatedLog(length, random),
    bucket: new Bucket(random, onChange),
  };
  const members = Array.from(
    { length },
    (_, id) => new Member({ ...shared, id, evicts: false, trace: undefined }),
  );
  async function run(): Promise<void> {
    for (const member of members) await member.start();
    await append(members[0]!, 1);
    await until(() => members.every(({ running }) => running!.state.clusterVersion === PEER_VERSION));
    await test(...members);
  }
  let isDone = false;
  const result = run();
  void Promise.allSettled([result]).then(() => (isDone = true));
  await time.clock.run(() => isDone).finally(time.restore);
  return result;
}

const until = async (condition: () => boolean) => expect(await pollUntil(condition, 20_000)).toBe(true);
const isBehind = ({ running }: Member) => running!.state.columns.builder.pressure().isBehind;
const search = ({ running }: Member) => countOf(running!.state, '');

/** Returns the milliseconds that it has waited for columns, according to the metric. */
async function append({ running }: Member, length: number, text = 'event'): Promise<number> {
  const waited = async () => (await running!.metrics.columnWaitSeconds.get()).values[0]!.value;
  const before = await waited();
  await running!.node.writer.add(payloadRequest(Array.from({ length }, (_, i) => `${text} ${i}`)));
  return Math.round(1_000 * ((await waited()) - before));
}

/** No job whose name starts like this ends before the returned function is called. */
function starve(member: Member, prefix = 'build'): () => void {
  const resumed = new AbortController();
  member.afterJob = async (name) => {
    if (name.startsWith(prefix)) await sleep(FOREVER_MS, resumed.signal);
  };
  return () => resumed.abort();
}

it('delays a bulk append beyond the limit of the lag, until the columns are built', () =>
  withNodes(1, async (node) => {
    const resume = starve(node);
    expect([await append(node, 300), await append(node, 100)]).toEqual([0, 0]);
    const { balloon } = node.running!.state;
    const { size } = balloon;
    const waiting = append(node, 2_000);
    await sleep(700);
    expect(balloon.size).toBe(size);
    resume();
    expect(await waiting).toBeGreaterThanOrEqual(700);
    expect(await waiting).toBeLessThan(1_000);
  }));

it('lets a small append pass a waiting one', () =>
  withNodes(1, async (node) => {
    starve(node);
    await append(node, 400);
    const waiting = append(node, 500);
    expect([await append(node, 1), await append(node, 16), await waiting]).toEqual([0, 0, 250]);
  }));

it('keeps appending at a minimum rate, and with a bounded wait, if no build ends', () =>
  withNodes(1, async (node) => {
    starve(node);
    await append(node, 400);
    expect(await append(node, 20)).toBe(10);
    // The metric adds up: 20 × (1 + 2 + … + 9) ms for the short ones, and the maximum for the last.
    const short = Array.from({ length: 9 }, () => append(node, 40));
    const total = await append(node, 1_200);
    await Promise.all(short);
    expect(total).toBeGreaterThanOrEqual(900 + 5_000);
    expect(total).toBeLessThan(900 + 5_000 + 9 * 50);
  }));

it("does not lengthen a writer's wait with the number of another writer's requests", () =>
  withNodes(1, async (node) => {
    starve(node);
    await append(node, 400);
    const add = (writer: string, length: number) =>
      node.running!.node.writer.add({ ...payloadRequest(new Array<string>(length).fill('event')), writer });
    const noisy = Array.from({ length: 100 }, () => add('noisy', 17));
    const start = performance.now();
    await add('quiet', 100);
    // Half of the rate allows 100 events in 100 ms. The rest is the time to append them.
    expect(performance.now() - start).toBeGreaterThanOrEqual(100);
    expect(performance.now() - start).toBeLessThan(1_000);
    await Promise.all(noisy);
  }));

it('never waits while the builder sleeps after a failure', () =>
  withNodes(1, async (node) => {
    node.afterJob = (name) => (name.startsWith('build') ? Promise.reject(new Error('no')) : sleep(0));
    // The sleep must not end together with the retry of sealed segments, which began at the start.
    await sleep(15_000);
    await append(node, 200);
    await sleep(3_000);
    for (let second = 0; second < 40; second++) {
      await search(node);
      expect(isBehind(node)).toBe(false);
      await sleep(1_000);
    }
  }));

it('waits again once builds succeed again', () =>
  withNodes(1, async (node) => {
    node.afterJob = (name) => (name.startsWith('build') ? Promise.reject(new Error('no')) : sleep(0));
    await append(node, 200);
    await sleep(3_000);
    node.afterJob = () => sleep(0);
    await sleep(35_000);
    starve(node);
    await append(node, 400);
    expect(await append(node, 20)).toBe(10);
  }));

it('builds at normal priority if the background builder is starved', () =>
  withNodes(1, async (node) => {
    starve(node, 'buildSealed');
    await append(node, 600);
    expect(isBehind(node)).toBe(true);
    await until(() => !isBehind(node));
    expect(await search(node)).toBe(601);
  }));

/** Starves these jobs. Returns the names of the builds that begin from now on. */
function buildsStarving(node: Member, ...starved: string[]): string[] {
  const names: string[] = [];
  node.afterJob = async (name) => {
    if (name.startsWith('build')) names.push(name);
    if (starved.includes(name)) await sleep(FOREVER_MS);
  };
  return names;
}

it('builds the segments of an import only once, although no core is idle', () =>
  withNodes(1, async (node) => {
    const builds = buildsStarving(node, 'buildSealed');
    await append(node, 255);
    await sleep(10_000);
    expect(node.running!.state.columns.builder.backlog()).toEqual([]);
    expect(builds).toEqual(['buildSealedAtOnce']);
  }));

it('leaves the cores to searches during an import, and builds small files for them', () =>
  withNodes(1, async (node) => {
    await search(node);
    const builds = buildsStarving(node, 'buildSealed', 'buildPacked');
    await append(node, 255);
    await sleep(5_000);
    expect(new Set(builds)).toEqual(new Set(['buildPacked', 'buildSealed']));
  }));

it.each([
  ['pause', 0],
  ['slow down', 2],
])('builds the newest events before any search once appends %s', (_, perSecond) =>
  withNodes(1, async (node) => {
    await append(node, 130);
    for (let second = 0; second < 4; second++) {
      if (perSecond > 0) await append(node, perSecond);
      await sleep(1_000);
    }
    expect(node.running!.state.columns.files.bytes).toBeGreaterThan(0);
  }),
);

it('allows less lag for a while after a search', () =>
  withNodes(1, async (node) => {
    starve(node);
    await append(node, 100);
    await search(node);
    expect(await append(node, 50)).toBe(25);
    await sleep(10_000);
    expect(await append(node, 50)).toBe(0);
  }));

it('allows fewer large events', () =>
  withNodes(1, async (node) => {
    const large = 'x'.repeat(10_000);
    await append(node, 20, large);
    await search(node);
    await sleep(11_000);
    starve(node);
    await append(node, 100, large);
    expect(isBehind(node)).toBe(true);
  }));

it('allows more events without payloads', () =>
  withNodes(1, async (node) => {
    const addDigests = (count: number) =>
      node.running!.node.writer.add({ key: undefined, eventDigests: seededRandom(count).bytes(32 * count) });
    await addDigests(300);
    await sleep(2_000);
    starve(node);
    await addDigests(600);
    expect(isBehind(node)).toBe(false);
  }));

it.each<[string, Partial<Member>]>([
  [
    'builds fail',
    { afterJob: (name) => (name.startsWith('build') ? Promise.reject(new Error('no')) : sleep(0)) },
  ],
  ['the disk has no room for columns', { freeBytes: 0 }],
  ['the disk has too little room', { freeBytes: 10 }],
])('does not wait while %s', (_, fault) =>
  withNodes(1, async (node) => {
    Object.assign(node, fault);
    await append(node, 700);
    await search(node);
    await sleep(1_000);
    expect(await append(node, 100)).toBe(0);
  }),
);

it('does not wait for the backlog of an earlier process, but builds it for searches', () =>
  withNodes(1, async (node) => {
    starve(node);
    await append(node, 520);
    await sleep(1_000);
    await node.crash();
    starve(node, 'buildSealed');
    await node.start();
    expect(await append(node, 20)).toBe(0);
    await search(node);
    await sleep(2_000);
    const jobs = new Set<string>();
    node.afterJob = (name) => Promise.resolve(void jobs.add(name));
    expect(await search(node)).toBe(541);
    expect([...jobs]).toEqual(['answerColumns']);
  }));

it('works off the backlog of an earlier process without a search, although no core is idle', () =>
  withNodes(1, async (node) => {
    starve(node);
    await append(node, 520);
    await sleep(1_000);
    await node.crash();
    buildsStarving(node, 'buildSealed');
    await node.start();
    await sleep(10_000);
    expect(node.running!.state.columns.builder.backlog()).toEqual([]);
  }));

it.each(['has caught up', 'is down'])(
  'waits for a searched peer, which still applies records, until it %s',
  (end) =>
    withNodes(3, async (_leader, importer, searched) => {
      /** The first request makes the importer ask its peers. */
      async function waitOfImport(): Promise<number> {
        await sleep(200);
        await append(importer, 20);
        await sleep(200);
        return append(importer, 20);
      }
      const resume = starve(searched);
      await append(importer, 100);
      expect(await waitOfImport()).toBe(0);
      await search(searched);
      expect([await waitOfImport(), isBehind(importer)]).toEqual([10, false]);
      await sleep(300);
      expect([await search(searched), isBehind(searched)]).toEqual([181, true]);
      if (end === 'is down') await searched.crash();
      else resume();
      await sleep(500);
      expect(await waitOfImport()).toBe(0);
    }),
);
