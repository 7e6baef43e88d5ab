// Shares a node's time among those who read. Reads differ a hundredfold in cost, so taking turns
// would be unfair: the owner that has recently used the least time goes first.
//
// An append needs several turns of the event loop, so at most one read starts in each. No owner can
// occupy all slots of a lane, which also bounds its share of the disk and the bucket.
import { type Clock } from '../../../core/base/clock.ts';
import { QedError } from '../../../core/base/errors.ts';

/**
 * What a read occupies while it runs. `main` is the thread that also appends, and `threads` are the
 * search threads. `memory` is room for the counters of a search, which works in the other two.
 */
export type Lane = 'main' | 'threads' | 'memory';

export interface ReadOptions {
  /** The queue in which the read waits. Default: `main`. */
  readonly lane?: Lane;
  /** Rejects the call at once. A read that has started keeps its slot until it ends. */
  readonly signal?: AbortSignal | undefined;
}

export const OWNER_RUNNING_MAX = 4;
/** A lane is full when this many owners use all their slots. */
const OWNERS_PER_LANE = 4;
export const OWNER_QUEUE_MAX = 1024;
export const QUEUE_MAX = 4 * OWNER_QUEUE_MAX;
/** What an owner may queue beyond `QUEUE_MAX`, so that a few others cannot lock it out. */
const OWNER_RESERVE = 8;
/** Used time counts half after this long. */
export const HALF_LIFE_MS = 2_000;
/** The order of owners changes while reads run, even if none ends. */
const RECONSIDER_MS = 50;
const LANES: readonly Lane[] = ['threads', 'memory', 'main'];

interface Owner {
  usedMs: number;
  /** The reads that have not started, oldest first. */
  readonly queues: Record<Lane, (() => Promise<void>)[]>;
}

const queuedBy = ({ queues }: Owner) => LANES.reduce((sum, lane) => sum + queues[lane].length, 0);

export class ReadScheduler {
  readonly #clock: Clock;
  /** How many reads one owner may run. */
  readonly #slots: Readonly<Record<Lane, number>>;
  /** The owners with reads, or with recently used time. */
  readonly #owners = new Map<string, Owner>();
  /** The owners with queued reads, the least recently served first. */
  readonly #waiting = new Set<Owner>();
  /** The owner of each running read. */
  readonly #running: Record<Lane, Owner[]> = { main: [], threads: [], memory: [] };
  #queued = 0;
  #chargedAt: number;
  #decayedAt: number;
  #hasStartedThisTurn = false;
  #cancelTimer: (() => void) | undefined;

  /** `threads` is the number of search steps that one owner may run at once. */
  constructor(clock: Clock, threads: number) {
    this.#clock = clock;
    this.#slots = { main: OWNER_RUNNING_MAX, threads, memory: 1 };
    this.#chargedAt = this.#decayedAt = clock.now();
  }

  /** Runs `read` when the named owner is next. Rejects with `busy` if the queue is full. */
  schedule<Result>(
    name: string,
    read: () => Result | Promise<Result>,
    { lane = 'main', signal }: ReadOptions = {},
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const owner: Owner = this.#owners.get(name) ?? {
        usedMs: 0,
        queues: { main: [], threads: [], memory: [] },
      };
      if (queuedBy(owner) >= (this.#queued < QUEUE_MAX ? OWNER_QUEUE_MAX : OWNER_RESERVE))
        throw new QedError('busy', 'too many queued reads', { hint: 'Retry later, or use another node.' });
      const attempt = async () => read();
      const run = async (): Promise<void> => {
        await attempt().then(resolve, reject);
        signal?.removeEventListener('abort', cancel);
      };
      const cancel = (): void => {
        const position = owner.queues[lane].indexOf(run);
        if (position >= 0) this.#dequeue(owner, lane, position);
        // oxlint-disable-next-line typescript/prefer-promise-reject-errors -- as `throwIfAborted`
        reject(signal?.reason);
      };
      signal?.addEventListener('abort', cancel, { once: true });
      owner.queues[lane].push(run);
      this.#queued += 1;
      this.#owners.set(name, owner);
      this.#waiting.add(owner);
      this.#dispatch();
    });
  }

  #dispatch(): void {
    if (this.#hasStartedThisTurn) return;
    this.#cancelTimer?.();
    this.#charge();
    let next: { owner: Owner; lane: Lane } | undefined;
    for (const owner of this.#waiting) {
      if (next && next.owner.usedMs <= owner.usedMs) continue;
      // Steps first: they have few slots, whereas other reads could take every turn.
      const lane = LANES.find((one) => owner.queues[one].length > 0 && this.#mayStart(owner, one));
      if (lane) next = { owner, lane };
    }
    if (next) this.#start(next.owner, next.lane);
    else if (this.#queued > 0 && this.#running.threads.length > 0)
      this.#cancelTimer = this.#clock.after(RECONSIDER_MS, () => this.#dispatch());
  }

  #mayStart(owner: Owner, lane: Lane): boolean {
    const running = this.#running[lane];
    const slots = this.#slots[lane];
    if (running.length >= OWNERS_PER_LANE * slots) return false;
    const own = running.filter((other) => other === owner).length;
    if (lane !== 'threads') return own < slots;
    // A step waits only for owners that have used less time. So a short search gets the threads
    // first, and a step that hangs on the bucket soon holds up nobody else.
    const ahead = running.filter((other) => other !== owner && other.usedMs <= owner.usedMs).length;
    return ahead + own < slots;
  }

  #start(owner: Owner, lane: Lane): void {
    const running = this.#running[lane];
    running.push(owner);
    this.#hasStartedThisTurn = true;
    this.#clock.soon(() => {
      this.#hasStartedThisTurn = false;
      this.#dispatch();
    });
    const run = this.#dequeue(owner, lane, 0);
    void run().then(() => {
      this.#charge();
      running.splice(running.indexOf(owner), 1);
      // A search gets the chance to queue its next step, before another takes the thread.
      if (lane === 'threads') this.#clock.soon(() => this.#dispatch());
      else this.#dispatch();
    });
  }

  #dequeue(owner: Owner, lane: Lane, position: number): () => Promise<void> {
    const [run] = owner.queues[lane].splice(position, 1);
    this.#queued -= 1;
    this.#waiting.delete(owner);
    if (queuedBy(owner) > 0) this.#waiting.add(owner);
    return run!;
  }

  /** Adds the time since the last call to each running read's owner, and forgets idle owners. */
  #charge(): void {
    const now = this.#clock.now();
    for (const owner of [...this.#running.main, ...this.#running.threads])
      owner.usedMs += now - this.#chargedAt;
    this.#chargedAt = now;
    if (now - this.#decayedAt < HALF_LIFE_MS) return;
    const factor = 0.5 ** ((now - this.#decayedAt) / HALF_LIFE_MS);
    this.#decayedAt = now;
    for (const [name, owner] of this.#owners) {
      owner.usedMs *= factor;
      const isActive = this.#waiting.has(owner) || LANES.some((lane) => this.#running[lane].includes(owner));
      if (owner.usedMs < 1 && !isActive) this.#owners.delete(name);
    }
  }
}
