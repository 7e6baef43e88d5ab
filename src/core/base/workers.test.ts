import { EventEmitter } from 'node:events';
import { type Worker } from 'node:worker_threads';
import { CRASHES_MAX, createPool, QUEUED_BYTES_MAX, QUEUED_MAX } from './workers.ts';

class FakeWorker extends EventEmitter {
  readonly inputs: number[] = [];
  keepsAlive = false;
  readonly postMessage = (input: number) => this.inputs.push(input);
  readonly ref = () => (this.keepsAlive = true);
  readonly unref = () => (this.keepsAlive = false);
  readonly terminate = () => this.emit('exit');
  readonly respond = () => this.emit('message', -this.inputs.shift()!);
}

function poolOf(size: number, silenceMsMax?: number) {
  const workers: FakeWorker[] = [];
  const negate = createPool<number, number>(
    size,
    () => {
      workers.push(new FakeWorker());
      return workers.at(-1) as unknown as Worker;
    },
    silenceMsMax,
  );
  return { workers, negate };
}

test('spreads jobs by size, and keeps the process alive only while they run', async () => {
  const { workers, negate } = poolOf(2);
  const results = [negate(1, 100), negate(2, 10), negate(3, 10)];
  expect(workers.map(({ inputs }) => inputs)).toEqual([[1], [2, 3]]);
  for (const worker of workers) worker.respond();
  expect(workers.map(({ keepsAlive }) => keepsAlive)).toEqual([false, true]);
  workers[1]!.respond();
  expect(await Promise.all(results)).toEqual([-1, -2, -3]);
});

test('starts no thread on one core', async () => {
  const { workers, negate } = poolOf(0);
  expect(await negate(1, 1)).toBeUndefined();
  expect(workers).toEqual([]);
});

test.each([
  [QUEUED_MAX, 1],
  [1, QUEUED_BYTES_MAX],
])('declines work while %i jobs of %i bytes are queued', async (jobs, bytes) => {
  const { workers, negate } = poolOf(1);
  for (let i = 0; i < jobs; i++) void negate(1, bytes);
  expect(await negate(2, 1)).toBeUndefined();
  workers[0]!.respond();
  void negate(3, 1);
  expect(workers[0]!.inputs.at(-1)).toBe(3);
  for (let i = 0; i < jobs; i++) workers[0]!.respond();
});

test('returns the jobs of a crashed or hung thread, and replaces it unless it keeps crashing', async () => {
  const emitWarning = process.emitWarning.bind(process);
  const warnings: unknown[] = [];
  process.emitWarning = (warning) => void warnings.push(warning);
  try {
    const { workers, negate } = poolOf(1);
    for (let i = 0; i < CRASHES_MAX; i++) {
      const results = [negate(1, 1), negate(2, 1)];
      workers[i]!.emit('error', new Error('out of memory'));
      workers[i]!.emit('exit');
      expect(await Promise.all(results)).toEqual([undefined, undefined]);
    }
    expect(await negate(1, 1)).toBeUndefined();
    expect(workers).toHaveLength(CRASHES_MAX);
    expect(warnings[0]).toContain('out of memory');

    const hanging = poolOf(1, 1);
    expect([await hanging.negate(1, 1), await hanging.negate(2, 1)]).toEqual([undefined, undefined]);
    expect(hanging.workers).toHaveLength(2);
    expect(warnings.slice(CRASHES_MAX)).toEqual(Array(2).fill(expect.stringContaining('did not respond')));
  } finally {
    process.emitWarning = emitWarning;
  }
});
