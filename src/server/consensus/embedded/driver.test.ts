// The contract's rules for the driver.
import { virtualClock } from '../../../../testutils/fakes/virtual-clock.ts';
import { MemoryWal } from '../../../../testutils/raft/memory-wal.ts';
import { change, MIB } from '../../../../testutils/raft/test-cluster.ts';
import { heartbeat, installSnapshot } from '../../../../testutils/raft/test-messages.ts';
import { QedError } from '../../../core/base/errors.ts';
import type { Message } from '../raft/messages.ts';
import { leaderOf } from '../raft/state.ts';
import { RaftDriver, type DriverOwner } from './driver.ts';

const TICK_MS = 150;
const RECORD = Uint8Array.of(1);

/** Starts node 1. By default, the node leads, and its learner 2 holds the log and keeps up. */
function setUp(voters = [1]) {
  const clock = virtualClock();
  const storage = new MemoryWal({ voters, learners: voters.length === 1 ? [2] : [] });
  const sent: Message[] = [];
  const network = { send: (message: Message): boolean => sent.push(message) > 0 };
  const owner = {
    onMembersChanged: jest.fn(),
    onRead: jest.fn(),
    onUpdate: jest.fn(),
    onTick: jest.fn(),
    onStop: jest.fn(),
    onReport: jest.fn(),
  } satisfies DriverOwner;
  const driver = new RaftDriver({
    id: 1,
    electionTicks: 3,
    maxBytesInFlight: 8 * MIB,
    tickMs: TICK_MS,
    storage,
    send: (message) => network.send(message),
    clock,
    random: () => 0,
    owner,
  });
  driver.start();
  storage.flush();
  driver.receive({ type: 'AppendEntriesResponse', from: 2, to: 1, term: 1, success: true, matchIndex: 1 });
  driver.announceCommit();
  sent.length = 0;
  for (const callback of Object.values(owner)) callback.mockClear();

  async function pass(ms: number): Promise<void> {
    let isOver = false;
    clock.after(ms + 0.001, () => (isOver = true));
    await clock.run(() => isOver);
  }
  return { clock, storage, sent, network, owner, driver, pass };
}

describe('D1: inputs and actions', () => {
  test('replication continues while writes are pending', () => {
    const { driver, storage, sent } = setUp();
    for (let i = 0; i < 3; i++) expect(driver.propose(RECORD)).toBeUndefined();
    expect([sent.length, storage.pending.length]).toEqual([3, 3]);
  });

  test('an input from a callback is refused at once, or performed after the earlier actions', () => {
    const { driver, storage, sent } = setUp();
    const write = storage.write.bind(storage);
    const refusals: unknown[] = [];
    storage.write = (...args) => {
      write(...args);
      if (refusals.length === 0) refusals.push(driver.propose(new Uint8Array(0)), driver.propose(RECORD));
      storage.flush();
    };
    driver.propose(RECORD);
    expect(refusals).toEqual(['invalid', undefined]);
    expect(sent).toMatchObject([{ prevLogIndex: 1 }, { prevLogIndex: 2 }]);
    expect(storage.snapshot().index).toBe(3);
  });

  test('every input passes through step, a refusal of the network included', async () => {
    const { driver, storage, network, pass } = setUp();
    const step = jest.spyOn(driver, 'step');
    network.send = () => false;
    driver.propose(RECORD);
    storage.flush();
    driver.disconnected(2);
    driver.transferLeadership(2);
    await pass(TICK_MS);
    const types = step.mock.calls.map(([{ type }]) => type);
    expect(types).toEqual([
      'propose',
      'sendFailed',
      'written',
      'disconnected',
      'transfer',
      'tick',
      'sendFailed',
    ]);
  });

  test('R13: a held commit notice leaves after 10 ms', async () => {
    const { driver, storage, sent, pass } = setUp();
    driver.propose(RECORD);
    storage.flush();
    await pass(9);
    expect(sent.length).toBe(1);
    await pass(1);
    expect(sent[1]).toMatchObject({ leaderCommit: 2, entries: [] });
  });
});

describe('D2: what the storage and the owner are told', () => {
  test('the storage knows of a change before the owner hears of it', () => {
    const { driver, storage, owner } = setUp();
    const seen: unknown[] = [];
    owner.onMembersChanged.mockImplementation(() => seen.push(storage.snapshot().membership.learners));
    owner.onUpdate.mockImplementation(() => seen.push(storage.snapshot().index));
    driver.proposeChange(change('addLearner', 3));
    storage.flush();
    expect(seen).toEqual([1, [2, 3], 2]);
    expect(owner.onReport).toHaveBeenCalledWith({
      event: 'change-applied',
      kind: 'addLearner',
      id: 3,
      index: 2,
    });
  });

  test('a snapshot changes the members once it is durable', () => {
    const { driver, storage, owner } = setUp([1, 2]);
    driver.receive({ ...installSnapshot(5), from: 2, to: 1 });
    expect(owner.onMembersChanged).not.toHaveBeenCalled();
    storage.flush();
    expect(owner.onMembersChanged).toHaveBeenCalledTimes(1);
  });

  test('the owner gets the answer to a read', () => {
    const { driver, owner } = setUp();
    const readId = new Uint8Array(16).fill(3);
    driver.requestRead(readId);
    expect(owner.onRead.mock.calls).toEqual([[readId, 1]]);
  });
});

test('D3: the driver counts the ticks, and those without a completed write', async () => {
  const { driver, storage, owner, pass } = setUp();
  await pass(2 * TICK_MS);
  expect([driver.ticks, driver.stalledTicks, owner.onTick.mock.calls.length]).toEqual([2, 0, 2]);
  driver.propose(RECORD);
  await pass(TICK_MS);
  driver.propose(RECORD);
  await pass(2 * TICK_MS);
  expect(driver.stalledTicks).toBe(3);
  storage.completeWrite();
  await pass(TICK_MS);
  expect(driver.stalledTicks).toBe(1);
});

describe('D4: waiting', () => {
  const never = (): undefined => undefined;
  const busy = { code: 'busy', message: 'the cluster operation timed out', hint: 'Try again.' };

  test('a condition is evaluated now, and after inputs until it yields a value', async () => {
    const { driver, storage } = setUp();
    await expect(driver.waitFor(() => 0, 1)).resolves.toBe(0);
    const condition = jest.fn(() => (driver.state.lastApplied === 2 ? 'applied' : undefined));
    const waiting = driver.waitFor(condition, 1);
    driver.propose(RECORD);
    storage.flush();
    driver.propose(RECORD);
    await expect(waiting).resolves.toBe('applied');
    expect(condition).toHaveBeenCalledTimes(3);
  });

  test('a condition sees no state whose actions are outstanding', async () => {
    const { driver, storage, owner } = setUp();
    let waiting: Promise<number> | undefined;
    owner.onMembersChanged.mockImplementation(() => {
      waiting = driver.waitFor(() => driver.state.lastApplied - storage.snapshot().index, 1);
    });
    driver.proposeChange(change('promote', 2));
    storage.flush();
    driver.proposeChange(change('remove', 2));
    driver.propose(RECORD);
    storage.flush();
    driver.receive({ type: 'AppendEntriesResponse', from: 2, to: 1, term: 1, success: true, matchIndex: 3 });
    await expect(waiting).resolves.toBe(0);
    expect(driver.state.lastApplied).toBe(4);
  });

  test('a condition that throws fails its own wait only', async () => {
    const { driver } = setUp();
    const waiting = driver.waitFor(() => {
      throw new Error('mine');
    }, 1);
    await expect(waiting).rejects.toThrow('mine');
    expect(driver.stopReason).toBeUndefined();
  });

  test('a wait fails after its ticks', async () => {
    const { driver, pass } = setUp();
    const failed = jest.fn();
    driver.waitFor(never, 2).catch(failed);
    await pass(TICK_MS);
    expect(failed).not.toHaveBeenCalled();
    await pass(TICK_MS);
    expect(failed.mock.calls).toMatchObject([[busy]]);
  });

  test('a wait fails when its signal fires, or has fired', async () => {
    const { driver } = setUp();
    const controller = new AbortController();
    const waiting = driver.waitFor(never, 9, controller.signal);
    controller.abort();
    await expect(waiting).rejects.toMatchObject(busy);
    await expect(driver.waitFor(never, 9, controller.signal)).rejects.toMatchObject(busy);
  });

  test('a condition may make requests, and sees their effects', async () => {
    const { driver, owner } = setUp();
    const waiting = driver.waitFor(() => {
      if (owner.onRead.mock.calls.length > 0) return 'answered';
      driver.requestRead(new Uint8Array(16));
      return undefined;
    }, 1);
    await expect(waiting).resolves.toBe('answered');
  });

  test('a condition that asks in vain waits for the next input or recheck', async () => {
    const { driver } = setUp([1, 2]);
    let calls = 0;
    const waiting = driver.waitFor(() => {
      driver.propose(RECORD);
      driver.requestRead(new Uint8Array(16));
      return ++calls === 2 || undefined;
    }, 1);
    expect(calls).toBe(1);
    driver.recheck();
    await expect(waiting).resolves.toBe(true);
  });
});

describe('D5: stopping', () => {
  test('a plain stop sends the notices, stores the commit index, and then does nothing', async () => {
    const { driver, storage, sent, owner, clock } = setUp();
    driver.propose(RECORD);
    storage.flush();
    const waiting = driver.waitFor(() => undefined, 9);
    driver.stop();
    driver.stop(new Error('second'));
    const closed = { code: 'store-closed', message: 'the log is closed' };
    await expect(waiting).rejects.toMatchObject(closed);
    await expect(driver.waitFor(() => 1, 9)).rejects.toMatchObject(closed);
    driver.receive(heartbeat({ from: 2, to: 1, term: 9 }));
    expect(driver.propose(RECORD)).toBe('no-leader');
    storage.flush();
    expect([storage.commitIndex, storage.currentTerm]).toEqual([2, 1]);
    expect(sent).toMatchObject([{ leaderCommit: 1 }, { leaderCommit: 2 }]);
    expect([driver.failure, leaderOf(driver.state), owner.onStop.mock.calls]).toEqual([
      undefined,
      undefined,
      [[undefined]],
    ]);
    await clock.run(() => clock.now() > 0);
    expect(clock.now()).toBe(0);
  });

  test('a stop from a callback performs the earlier writes first', () => {
    const { driver, storage, network } = setUp();
    network.send = () => {
      network.send = () => true;
      driver.propose(RECORD);
      driver.stop();
      return true;
    };
    driver.propose(RECORD);
    storage.flush();
    expect(storage.lastIndex).toBe(3);
  });

  test("the owner's error is the failure", () => {
    const { driver, owner } = setUp();
    const error = new QedError('node-removed', 'removed');
    driver.stop(error);
    expect([driver.failure, driver.stopReason, owner.onStop.mock.calls]).toEqual([error, error, [[error]]]);
  });

  test.each([
    [undefined, 'bug'],
    [new QedError('read-only', 'the disk is full'), 'read-only'],
  ])('a failed write stops the driver with the root cause %s', async (cause, code) => {
    const { driver, storage, clock } = setUp();
    driver.propose(RECORD);
    driver.propose(RECORD);
    storage.completeWrite();
    storage.cause = cause;
    storage.pending.shift()!.done(new Error('closed'));
    expect([driver.failure?.code, storage.pending]).toEqual([code, []]);
    await clock.run(() => clock.now() > 0);
    expect(clock.now()).toBe(0);
  });

  test('an error of the core stops the driver', () => {
    const { driver } = setUp([1, 2]);
    driver.receive(heartbeat({ from: 2, to: 1, prevLogIndex: 5, prevLogTerm: 1, matchIndex: 5 }));
    expect([driver.failure?.code, leaderOf(driver.state)]).toEqual(['store-corrupt', undefined]);
  });

  test('an error of a callback stops the driver, which drops the remaining actions', () => {
    const { driver, storage, sent } = setUp();
    storage.write = () => {
      throw new TypeError('broken');
    };
    driver.propose(RECORD);
    expect([driver.failure?.code, sent]).toEqual(['bug', []]);
  });
});
