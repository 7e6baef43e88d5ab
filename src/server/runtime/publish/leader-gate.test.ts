import { setImmediate } from 'node:timers/promises';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { QedError } from '../../../core/base/errors.ts';
import { createLeaderGate } from './leader-gate.ts';

function setUp() {
  let term: number | undefined;
  const pending: { resolve: () => void; reject: (error: QedError) => void }[] = [];
  const opened: (number | undefined)[] = [];
  const failures: unknown[] = [];
  const stop = new AbortController();
  const gate = createLeaderGate({
    leaderTerm: () => term,
    verifiedTerm: undefined,
    verify: () => new Promise((resolve, reject) => pending.push({ resolve, reject })),
    onOpen: () => opened.push(term),
    onFailure: (error) => failures.push(error),
    signal: stop.signal,
    retryMs: 1,
  });
  function setTerm(next: number | undefined): void {
    term = next;
    gate.notify();
  }
  async function complete(): Promise<void> {
    pending.pop()?.resolve();
    await setImmediate();
  }
  return { gate, pending, opened, failures, stop, setTerm, complete };
}

it('is open only in a verified term', async () => {
  const { gate, setTerm, complete } = setUp();
  expect(gate.isOpen()).toBe(false);
  setTerm(5);
  expect(gate.isOpen()).toBe(false);
  await complete();
  expect(gate.isOpen()).toBe(true);
  for (const term of [undefined, 6]) {
    setTerm(term);
    expect(gate.isOpen()).toBe(false);
  }
});

it('opens after a re-election that happens during a verification', async () => {
  const { gate, pending, opened, setTerm, complete } = setUp();
  for (const term of [5, undefined, 6]) setTerm(term);
  // Newest first: a read from the earlier term completes only when it is retried.
  await complete();
  await complete();
  expect(gate.isOpen()).toBe(true);
  expect(opened).toEqual([6]);
  expect(pending).toEqual([]);
});

it('reports and retries a failed verification without a leader change', async () => {
  const { gate, pending, failures, setTerm, complete } = setUp();
  setTerm(5);
  pending.pop()?.reject(new QedError('busy', 'read timed out'));
  await until('the retry', () => pending.length > 0);
  expect(failures).toMatchObject([{ code: 'busy' }]);
  expect(gate.isOpen()).toBe(false);
  await complete();
  expect(gate.isOpen()).toBe(true);
});

it('neither reports nor retries after shutdown', async () => {
  const { pending, failures, stop, setTerm } = setUp();
  setTerm(5);
  stop.abort();
  pending.pop()?.reject(new QedError('store-closed', 'the log is closed'));
  await setImmediate();
  expect([...failures, ...pending]).toEqual([]);
});
