// The proposer with a fake engine. exactly-once.test.ts covers the whole pipeline.
import { setImmediate as settled } from 'node:timers/promises';
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { MemoryState } from '../../../../testutils/fakes/memory-state.ts';
import { virtualClock } from '../../../../testutils/fakes/virtual-clock.ts';
import { QedError } from '../../../core/base/errors.ts';
import { DISTINCT_LABELS_MAX } from '../../../core/protocol/limits.ts';
import { proposerLimits, Proposer, type ProposerOptions } from './proposer.ts';
import { createSequences } from './sequence.ts';
import { type AppendRequest } from '../../state/request.ts';

function openBench(options: Partial<ProposerOptions> = {}) {
  const time = virtualClock();
  const turns: (() => void)[] = [];
  const state = new MemoryState(3);
  const submitted: Uint8Array[] = [];
  /** For each submitted record, the first byte of each of its requests. */
  const records: number[][] = [];
  let listener = (): void => undefined;
  let index = 0;
  const engine = {
    routeId: 'a' as string | undefined,
    failure: undefined as QedError | undefined,
    takes: true,
    status: () => ({
      routeId: engine.routeId,
      failure: engine.failure,
      isLeader: true,
      term: 1,
      committed: 0,
      behind: 0,
    }),
    onChange(changed: () => void) {
      listener = changed;
      return () => (listener = () => undefined);
    },
    submit(record: Uint8Array) {
      if (engine.takes) submitted.push(record);
      return engine.takes;
    },
  };
  const proposer = new Proposer({
    engine,
    state,
    clock: { ...time, soon: (run) => void turns.push(run) },
    limits: proposerLimits,
    makeRecord(requests) {
      if (engine.takes) records.push(requests.map(({ eventDigests }) => eventDigests[0]!));
      return state.makeRecord({ time: 7, requests }, new Uint8Array(16).fill(records.length));
    },
    proposalError: () => undefined,
    onRecord: () => undefined,
    ...options,
  });
  /** Lets the event loop turn once. */
  async function turn(): Promise<void> {
    for (const run of turns.splice(0)) run();
    await settled();
  }

  return {
    adds: proposer,
    state,
    records,
    submitted,
    /** Changes the state of the engine and notifies all listeners. */
    change: async (change: Partial<typeof engine>) => {
      Object.assign(engine, change);
      listener();
      await turn();
    },
    turn,
    apply: async (record = submitted.at(-1)!) => {
      await state.applyAll([{ index: (index += 1), payload: record }]);
      proposer.applied();
      await settled();
    },
    /** Lets time pass until the given moment, including everything that happens at that moment. */
    passTo: async (ms: number) => {
      let isPresent = false;
      // Runs after everything else that happens at the same moment.
      time.after(ms - time.now(), () => time.soon(() => (isPresent = true)));
      await time.run(() => isPresent);
      await settled();
    },
    time,
  };
}

function request(mark: number, count = 1): AppendRequest {
  return {
    key: undefined,
    seed: new Uint8Array(16),
    writer: '',
    eventDigests: new Uint8Array(count * 32).fill(mark),
  };
}

it('submits the first request immediately, and batches the rest while it is in flight', async () => {
  const { adds: proposer, records, turn, apply } = openBench();
  const first = proposer.add(request(1));
  await turn();
  expect(records).toEqual([[1]]);
  const later = [2, 3, 4].map((mark) => proposer.add(request(mark, 2)));
  await turn();
  expect(records).toHaveLength(1);
  await apply();
  expect(await first).toEqual({ kind: 'logged', versionFirst: 0, count: 1, snapshotVersion: 0 });
  // The next record waits one more turn, so that the previous record's callers can join it.
  await turn();
  expect(records).toHaveLength(1);
  later.push(proposer.add(request(5)));
  await turn();
  expect(records).toEqual([[1], [2, 3, 4, 5]]);
  await apply();
  const responses = await Promise.all(later);
  expect(responses.map(({ versionFirst }) => versionFirst)).toEqual([1, 3, 5, 7]);
  expect(responses.map(({ snapshotVersion }) => snapshotVersion)).toEqual([7, 7, 7, 7]);
});

it('prepares a record speculatively unless the last one was preceded by another', async () => {
  const { adds: proposer, state, submitted, turn, apply } = openBench();
  const log = async (mark: number): Promise<void> => {
    const response = proposer.add(request(mark));
    while (submitted.length < mark) await turn();
    await turn();
    if (mark === 2)
      await apply(
        new MemoryState(3).makeRecord({ time: 1, requests: [request(9)] }, new Uint8Array(16)).payload,
      );
    await apply();
    await response;
  };
  for (const mark of [1, 2, 3, 4]) await log(mark);
  expect(state.prepared).toEqual([0, 1, 3].map((at) => submitted[at]));
});

it('rejects with busy when the queue is full', async () => {
  const { adds: proposer, records, turn, apply } = openBench({ limits: { ...proposerLimits, eventsMax: 3 } });
  void proposer.add(request(1));
  await turn();
  const second = proposer.add(request(2, 3));
  expect(proposer.waitingEvents).toBe(3);
  expect(await codeOfPromise(proposer.add(request(3)))).toBe('busy');
  await apply();
  await turn();
  await turn();
  expect(records).toEqual([[1], [2]]);
  await apply();
  expect(await second).toMatchObject({ versionFirst: 1, count: 3 });
});

it('resubmits the same bytes until applied, immediately on a route change', async () => {
  const { adds: proposer, submitted, records, turn, passTo, change, apply } = openBench();
  const response = proposer.add(request(1));
  await turn();
  await passTo(999);
  expect(submitted).toHaveLength(1);
  await passTo(1_000);
  expect(submitted).toHaveLength(2);
  await change({ routeId: undefined });
  await passTo(4_000);
  expect(submitted).toHaveLength(2);
  await change({ routeId: 'b' });
  expect(submitted).toHaveLength(3);
  expect(new Set(submitted).size).toBe(1);
  expect(records).toEqual([[1]]);
  await apply();
  expect(await response).toMatchObject({ versionFirst: 0 });
});

it('reports on timeout whether the request may still be appended, then continues', async () => {
  const { adds: proposer, records, turn, passTo, apply } = openBench();
  const inFlight = codeOfPromise(proposer.add(request(1)));
  await turn();
  await passTo(1);
  const waiting = codeOfPromise(proposer.add(request(2)));
  await passTo(5_000);
  const last = proposer.add(request(3));
  await passTo(10_000);
  expect(await inFlight).toBe('outcome-unknown');
  // Abandoning the first record unblocks the next, one turn too late for this request.
  await passTo(10_001);
  expect(await waiting).toBe('busy');
  await turn();
  await turn();
  expect(records).toEqual([[1], [3]]);
  await apply();
  expect(await last).toMatchObject({ versionFirst: 0 });
});

it('rebuilds a rejected record from the pending requests', async () => {
  const { adds: proposer, records, submitted, turn, passTo, change, apply } = openBench();
  void proposer.add(request(1));
  await turn();
  const early = codeOfPromise(proposer.add(request(2)));
  await passTo(5_000);
  const late = proposer.add(request(3));
  await change({ takes: false });
  await apply();
  await turn();
  await turn();
  await passTo(10_000);
  expect(await early).toBe('busy');
  await change({ takes: true });
  await passTo(10_050);
  expect(records).toEqual([[1], [3]]);
  expect(submitted.at(-1)).not.toBe(submitted[0]);
  await apply();
  expect(await late).toMatchObject({ versionFirst: 1 });
});

it('rejects with no-leader if there is no route before the timeout', async () => {
  const { adds: proposer, submitted, turn, passTo, change } = openBench();
  await change({ routeId: undefined });
  const response = codeOfPromise(proposer.add(request(1)));
  await turn();
  await passTo(10_000);
  expect(await response).toBe('no-leader');
  expect(submitted).toEqual([]);
});

it('rejects all requests immediately when it cannot propose', async () => {
  let rejection: QedError | undefined = new QedError('busy', 'catching up');
  const { adds: proposer, records, turn, change } = openBench({ proposalError: () => rejection });
  const rejected = codeOfPromise(proposer.add(request(1)));
  await turn();
  expect(await rejected).toBe('busy');
  rejection = undefined;
  void codeOfPromise(proposer.add(request(2)));
  await turn();
  expect(records).toEqual([[2]]);
  const waiting = codeOfPromise(proposer.add(request(3)));
  await change({ failure: new QedError('store-full', 'no space'), routeId: undefined });
  expect(await waiting).toBe('store-full');
});

it('reports an unknown outcome for an in-flight record when the applier fails', async () => {
  const { adds: proposer, turn } = openBench();
  const inFlight = codeOfPromise(proposer.add(request(1)));
  await turn();
  const waiting = codeOfPromise(proposer.add(request(2)));
  proposer.fail(new QedError('store-failed', 'the disk is gone'));
  expect([await inFlight, await waiting]).toEqual(['outcome-unknown', 'store-failed']);
  expect(await codeOfPromise(proposer.add(request(3)))).toBe('store-failed');
  await proposer.close();
});

it('abandons an expired proposal', async () => {
  const { adds: proposer, turn, apply } = openBench();
  const response = codeOfPromise(proposer.add(request(1)));
  await turn();
  const others = new MemoryState(3);
  for (const nonce of [1, 2, 3])
    await apply(
      others.makeRecord({ time: 1, requests: [request(9)] }, new Uint8Array(16).fill(90 + nonce)).payload,
    );
  expect(await response).toBe('outcome-unknown');
});

it('rejects the requests of an unadmitted record, then continues', async () => {
  const results = [Promise.reject(new QedError('store-full', 'no space')), Promise.resolve()];
  const { adds: proposer, records, turn, apply } = openBench({ admit: () => results.shift()! });
  const rejected = [1, 2].map((mark) => codeOfPromise(proposer.add(request(mark))));
  await turn();
  expect(await Promise.all(rejected)).toEqual(['store-full', 'store-full']);
  const next = proposer.add(request(3));
  await turn();
  expect(records).toEqual([[3]]);
  await apply();
  expect(await next).toMatchObject({ versionFirst: 0 });
});

it('settles pending requests, rejects new ones and clears timers on close', async () => {
  const { adds: proposer, turn, apply, time } = openBench();
  const first = proposer.add(request(1));
  await turn();
  const second = proposer.add(request(2));
  let isClosed = false;
  const closed = proposer.close().then(() => (isClosed = true));
  expect(await codeOfPromise(proposer.add(request(3)))).toBe('store-closed');
  await apply();
  await first;
  await turn();
  await turn();
  expect(isClosed).toBe(false);
  await apply();
  await second;
  await closed;
  await proposer.close();
  await time.run();
  expect(time.now()).toBe(0);
});

describe('the requests of a sequence', () => {
  /** Adds requests 1 and 2 of one sequence, and then 3 of another. Each gets its own record. */
  function addThree(options: Partial<ProposerOptions> = {}) {
    const bench = openBench({ countLabels: () => DISTINCT_LABELS_MAX, ...options });
    const nextPlace = createSequences();
    const places = [nextPlace('acme'), nextPlace('acme'), nextPlace('globex')];
    const codes = places.map((place, i) => codeOfPromise(bench.adds.add(request(i + 1), place)));
    const turns = async () => {
      for (let i = 0; i < 6; i++) await bench.turn();
    };
    return { ...bench, places, codes, turns };
  }

  it('continue in the next record once the earlier one is settled', async () => {
    const { places, records, turns, apply } = addThree();
    await turns();
    await apply();
    places[0]!.isSettled = true;
    await turns();
    expect(records).toEqual([[1], [2]]);
  });

  it('do not overtake one whose record was not admitted', async () => {
    const full = new QedError('store-full', 'the disk is full');
    const refusals = [full];
    const { codes, records, turns } = addThree({
      admit: () => (refusals.shift() ? Promise.reject(full) : Promise.resolve()),
    });
    await turns();
    expect([await codes[0], await codes[1], records]).toEqual(['store-full', 'not-attempted', [[3]]]);
  });

  it('do not overtake one that the full queue has refused', async () => {
    const { adds, records, turn } = openBench({ limits: { ...proposerLimits, eventsMax: 4 } });
    const nextPlace = createSequences();
    const [, ...codes] = [3, 3, 1].map((count, i) =>
      codeOfPromise(adds.add(request(i + 1, count), nextPlace('acme'))),
    );
    await turn();
    expect([await Promise.all(codes), records]).toEqual([['busy', 'not-attempted'], [[1]]]);
  });

  it.each([
    ['whose outcome is unknown', true, 'outcome-unknown'],
    ['that has timed out before the engine took their record', false, 'busy'],
  ])('do not overtake one %s', async (_, takes, code) => {
    const { adds, records, turn, change, passTo } = openBench();
    const nextPlace = createSequences();
    await change({ takes, routeId: takes ? 'a' : undefined });
    const first = codeOfPromise(adds.add(request(1), nextPlace('acme')));
    await turn();
    await passTo(5_000);
    const second = codeOfPromise(adds.add(request(2), nextPlace('acme')));
    await change({ routeId: 'a' });
    await turn();
    await passTo(proposerLimits.waitMs);
    await change({ takes: true });
    await turn();
    await passTo(proposerLimits.waitMs + 1_000);
    expect([await first, await second]).toEqual([code, 'not-attempted']);
    expect(records.flat()).not.toContain(2);
  });
});
