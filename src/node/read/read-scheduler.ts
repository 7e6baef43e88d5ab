// Schedules expensive reads on the thread that also appends. An append needs several turns of the
// event loop, so at most one read starts in each. No owner can occupy all running slots, which
// also bounds its share of the requests to the disk and the bucket.
import { type Clock } from '../../base/clock.ts';
import { QedError } from '../../base/errors.ts';

/** Runs `read` in its turn. Owners take turns. Rejects with `busy` if the queue is full. */
export type ReadScheduler = <Result>(owner: string, read: () => Result | Promise<Result>) => Promise<Result>;

export const OWNER_RUNNING_MAX = 4;
const RUNNING_MAX = 4 * OWNER_RUNNING_MAX;
export const OWNER_QUEUE_MAX = 1024;
export const QUEUE_MAX = 4 * OWNER_QUEUE_MAX;
/** What an owner may queue beyond `QUEUE_MAX`, so that a few others cannot lock it out. */
const OWNER_RESERVE = 8;

export function createReadScheduler(clock: Pick<Clock, 'soon'>): ReadScheduler {
  const queues = new Map<string, (() => Promise<void>)[]>();
  /** The owner of each running read. */
  const running: string[] = [];
  let queued = 0;
  let hasStartedThisTurn = false;

  function dispatch(): void {
    if (hasStartedThisTurn || running.length === RUNNING_MAX) return;
    for (const [owner, queue] of queues) {
      if (running.filter((other) => other === owner).length === OWNER_RUNNING_MAX) continue;
      const read = queue.shift()!;
      queues.delete(owner);
      if (queue.length > 0) queues.set(owner, queue);
      start(owner, read);
      return;
    }
  }

  function start(owner: string, read: () => Promise<void>): void {
    queued -= 1;
    running.push(owner);
    hasStartedThisTurn = true;
    clock.soon(() => {
      hasStartedThisTurn = false;
      dispatch();
    });
    void read().then(() => {
      running.splice(running.indexOf(owner), 1);
      dispatch();
    });
  }

  return (owner, read) =>
    new Promise((resolve, reject) => {
      const queue = queues.get(owner) ?? [];
      if (queue.length >= (queued < QUEUE_MAX ? OWNER_QUEUE_MAX : OWNER_RESERVE))
        throw new QedError('busy', 'too many queued reads', { hint: 'Retry later, or use another node.' });
      const run = async () => read();
      queue.push(() => run().then(resolve, reject));
      queues.set(owner, queue);
      queued += 1;
      dispatch();
    });
}
