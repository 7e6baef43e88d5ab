// The applier with a fake state machine. exactly-once.test.ts combines it with the proposer.
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { createMemoryCluster } from '../../../../testutils/fakes/memory-engine.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { virtualClock } from '../../../../testutils/fakes/virtual-clock.ts';
import { type CommittedRecord } from '../../consensus/engine.ts';
import { QedError } from '../../../core/base/errors.ts';
import { openApplier, type ApplierState, type ApplierOptions, type Applier } from './applier.ts';

const full = new QedError('store-full', 'no space');

/** The first of `nodes` nodes. The others have only an engine. */
function openBench(nodes: number, own: Partial<ApplierState> = {}) {
  const clock = virtualClock();
  const cluster = createMemoryCluster(nodes, clock, seededRandom(1));
  const steps: string[] = [];
  const [engine] = cluster.engines;
  const state = {
    position: 0,
    isImporting: false,
    divergence: undefined,
    // Applies two records at a time.
    applyAll(records: readonly CommittedRecord[]) {
      const group = records.slice(0, 2);
      steps.push(`apply ${group.map(({ index }) => index).join(' ')}`);
      state.position = group.at(-1)!.index;
      return Promise.resolve(group.length);
    },
    skipTo: (index: number) => void steps.push(`skip to ${index}`),
    flush({ durable } = { durable: false }) {
      steps.push(durable ? 'sync' : 'write');
      return Promise.resolve();
    },
    ...own,
  };
  return {
    clock,
    state,
    cluster,
    steps,
    engine: engine!,
    submit: (...sizes: number[]) => {
      for (const size of sizes) engine!.submit(new Uint8Array(size));
    },
    open: (options: Partial<ApplierOptions> = {}): Promise<Applier> =>
      openApplier({
        engine: { ...engine!, compact: (upTo) => Promise.resolve(void steps.push(`forget ${upTo}`)) },
        state,
        clock,
        fetchUpTo: () => Promise.reject(new Error('nothing to fetch')),
        onApplied: () => undefined,
        onFailure: ({ code }) => void steps.push(code),
        onFetchFailed: () => void steps.push('not fetched'),
        ...options,
      }),
  };
}

/** Lets time pass until the promise is settled. */
async function settle<Result>(
  clock: { run: (until: () => boolean) => Promise<void> },
  promise: Promise<Result>,
) {
  let isSettled = false;
  const settled = promise.finally(() => (isSettled = true));
  settled.catch(() => undefined);
  await clock.run(() => isSettled);
  return promise;
}

it('applies committed records, batches writes, and compacts only durable records', async () => {
  const { clock, cluster, steps, submit, open } = openBench(1);
  const applier = await open({ syncBytes: 300 });
  expect(applier.lagError()).toBeUndefined();
  submit(100, 100);
  await clock.run();
  expect(steps.at(-1)).toBe('write');
  submit(100);
  await settle(clock, applier.linearize());
  await clock.run();
  const last = cluster.order.at(-1)!.index;
  expect(steps.filter((step) => !step.startsWith('apply'))).toEqual([
    'write',
    'sync',
    `forget ${last}`,
    'write',
  ]);
  expect(steps.join(' ').match(/\d+/g)?.slice(0, 2)).toEqual(
    cluster.order.slice(0, 2).map(({ index }) => `${index}`),
  );
  await applier.close();
});

it('does not compact records needed after a restart', async () => {
  const applyAll = (records: readonly CommittedRecord[]) => Promise.resolve(records.length);
  const { clock, steps, submit, open } = openBench(1, { position: 1, applyAll });
  const applier = await open({ syncBytes: 1 });
  submit(100, 100, 100);
  await clock.run();
  expect(steps.filter((step) => step.startsWith('forget'))).toEqual(['forget 1', 'forget 1']);
  await applier.close();
});

it('opens once all committed records are applied', async () => {
  const { clock, cluster, engine, steps, submit, open } = openBench(1);
  submit(1, 1, 1, 1, 1);
  await clock.run();
  const applier = await settle(clock, open());
  await applier.reach(engine.status().committed);
  expect(steps.join(' ').match(/\d+/g)).toEqual(cluster.order.map(({ index }) => `${index}`));
  await applier.close();
});

it('catches up on compacted records with retries, rejecting appends meanwhile', async () => {
  const { clock, cluster, engine, steps, submit, open } = openBench(2);
  submit(1, 1, 1);
  await clock.run();
  const missing = engine.status().committed;
  cluster.drop(missing);
  const responses = [Promise.reject(new Error('not now')), Promise.resolve(missing + 2)];
  const requested: number[] = [];
  const applier = await open({
    fetchUpTo(index) {
      requested.push(index, clock.now());
      return responses.shift()!;
    },
  });
  const start = clock.now();
  expect([applier.lagError()?.code, applier.proposalError()?.code]).toEqual(['busy', 'busy']);
  await settle(clock, applier.reach(missing + 2));
  expect(requested).toEqual([missing, start, missing, start + 1_000]);
  expect(applier.proposalError()).toBeUndefined();
  await clock.run(() => applier.lagError() === undefined);
  expect(steps).toEqual(['not fetched']);
  await applier.close();
});

it('finishes a partial import first', async () => {
  const { clock, state, steps, submit, open } = openBench(2, { position: 1, isImporting: true });
  submit(1, 1, 1);
  await clock.run();
  const applier = await open({
    fetchUpTo(index) {
      steps.push(`fetch ${index}`);
      state.isImporting = false;
      return Promise.resolve(index);
    },
  });
  await clock.run();
  expect(steps.slice(0, 2)).toEqual(['fetch 1', expect.stringMatching('apply')]);
  await applier.close();
});

it('asks the engine for the goal of a partial import before each try', async () => {
  const { clock, engine, state, open } = openBench(2, { position: 1, isImporting: true });
  const goals = [9, 8];
  const requested: number[] = [];
  const applier = await open({
    engine: { ...engine, importGoal: () => goals.shift()! },
    fetchUpTo(index) {
      if (requested.push(index) === 1) return Promise.reject(new Error('the leader is lost'));
      state.isImporting = false;
      return Promise.resolve(index);
    },
  });
  await settle(clock, applier.reach(8));
  expect(requested).toEqual([9, 8]);
  await applier.close();
});

it('reports a failure once and rejects waiting readers', async () => {
  const { clock, steps, submit, open } = openBench(1, { flush: () => Promise.reject(full) });
  const applier = await open();
  submit(1);
  const reached = codeOfPromise(applier.reach(99));
  expect(await settle(clock, reached)).toBe('store-full');
  expect(await codeOfPromise(applier.reach(99))).toBe('store-full');
  expect(applier.failure?.code).toBe('store-full');
  submit(1);
  await clock.run();
  expect(steps.filter((step) => step === 'store-full')).toHaveLength(1);
  await applier.close();
});

it('stops when the engine fails', async () => {
  const { clock, cluster, steps, open } = openBench(1);
  const applier = await open();
  cluster.fail(0, full);
  await clock.run();
  expect(steps).toEqual(['store-full']);
  await applier.close();
});

it('fails to open on an apply error, but opens when diverged', async () => {
  const { clock, steps, submit, open } = openBench(1, { applyAll: () => Promise.reject(full) });
  submit(1);
  await clock.run();
  expect(await settle(clock, codeOfPromise(open()))).toBe('store-full');
  const other = openBench(1, { divergence: new QedError('diverged', 'other digests') });
  const applier = await other.open();
  other.submit(1);
  await other.clock.run();
  expect([steps, other.steps]).toEqual([['store-full'], ['diverged']]);
  await applier.close();
});

it('rejects waiting readers on abort or close', async () => {
  const { open } = openBench(1);
  const applier = await open();
  const timeout = new AbortController();
  const [one, other] = [applier.reach(9, timeout.signal), applier.reach(9)].map(codeOfPromise);
  timeout.abort();
  expect(await one).toBe('busy');
  expect(await codeOfPromise(applier.reach(9, timeout.signal))).toBe('busy');
  await applier.close();
  expect(await other).toBe('store-closed');
  expect(applier.failure).toBeUndefined();
});

it('lets other work run between the slow groups of a backlog', async () => {
  const { clock, engine, state, steps, submit, open } = openBench(1);
  submit(1, 1, 1, 1, 1, 1);
  await clock.run();
  const position = engine.status().committed;
  const applier = await settle(
    clock,
    open({
      // Each group seems to take 100 ms.
      clock: { ...clock, now: () => clock.now() + 100 * steps.length },
      onApplied: () => clock.soon(() => steps.push('other')),
    }),
  );
  await clock.run(() => state.position === position);
  expect(steps.slice(0, 3).map((step) => step.split(' ')[0])).toEqual(['apply', 'other', 'apply']);
  await settle(clock, applier.close());
});
