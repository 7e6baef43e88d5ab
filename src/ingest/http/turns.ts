// Lets append requests take turns on the main thread. The budget of a request bounds one step of
// its work. Without turns, the steps of hundreds of requests would still run back to back, and
// delay heartbeats and other tenants' appends for seconds.
import { type FastifyRequest } from 'fastify';
import { nodeClock, type Clock } from '../../base/clock.ts';
import { Mutex } from '../../base/mutex.ts';
import { keepReserved, SMALL_BODY_BYTES } from '../../http/body-memory-limit.ts';
import { checkConnected, disconnected, type App } from '../../http/create-server.ts';
import { ownerOf } from '../../http/owner.ts';

declare module 'fastify' {
  interface FastifyInstance {
    /** Set by `takeTurns`. */
    turns: Turns;
  }
}

/** The limits on connections and on bodies in flight bound what can wait here. */
export interface Turns {
  /** Runs a synchronous step: at once if this turn of the event loop has time left. */
  readonly step: <Result>(request: Sender, step: () => Result) => Promise<Result>;
  /** The first step of a request. It does not queue behind the later steps of others. */
  readonly start: <Result>(request: Sender, step: () => Result) => Promise<Result>;
  /**
   * Runs a task that holds much memory, after the earlier tasks of its queue have ended. Rejects
   * instead if the client has disconnected by then, so that abandoned work cannot pile up.
   */
  readonly exclusive: <Result>(request: Sender, task: () => Promise<Result>) => Promise<Result>;
}

type Sender = Pick<FastifyRequest, 'credential' | 'body'> & Partial<Pick<FastifyRequest, 'socket'>>;

/** No step starts once steps have taken this long in one turn of the event loop. */
export const TURN_MS = 10;
/** An append needs about ten turns. After one this long, steps pause so that it can finish. */
const LONG_TURN_MS = 50;
/** Decoding a shorter body costs about as much as receiving its request. */
const STEP_BYTES_MIN = 2 * 1024;

const lengthOf = ({ body }: Sender): number => (body instanceof Uint8Array ? body.length : 0);

/** Each tenant or unbound key has queues by size, so that small requests pass large ones. */
function queueOf(request: Sender): string {
  return `${lengthOf(request) <= SMALL_BODY_BYTES ? 'small' : 'large'} ${ownerOf(request.credential) ?? ''}`;
}

export function createTurns(clock: Clock = nodeClock): Turns {
  /** In the order in which they are served. None is empty. */
  const queues = new Map<string, (() => void)[]>();
  const tasks = new Map<string, { readonly mutex: Mutex; count: number }>();
  /** The time that steps have taken in this turn. Undefined if none has started. */
  let usedMs: number | undefined;
  let isRunning = false;

  function runSteps(): void {
    if (isRunning) return;
    isRunning = true;
    for (const [name, queue] of queues) {
      if (usedMs === undefined) clock.soon(endTurn);
      if ((usedMs ??= 0) >= TURN_MS) break;
      const step = queue.shift()!;
      queues.delete(name);
      if (queue.length > 0) queues.set(name, queue);
      const startedAt = clock.now();
      step();
      usedMs += clock.now() - startedAt;
    }
    isRunning = false;
  }

  function endTurn(): void {
    if (queues.size > 0 && usedMs! >= LONG_TURN_MS) clock.after(usedMs! / 2, beginTurn);
    else beginTurn();
  }

  function beginTurn(): void {
    usedMs = undefined;
    runSteps();
  }

  function enqueue<Result>(name: string, step: () => Result): Promise<Result> {
    return new Promise((resolve) => {
      const queue = queues.get(name) ?? [];
      // The inner promise turns an exception into a rejection.
      queue.push(() => resolve(new Promise((done) => done(step()))));
      queues.set(name, queue);
      runSteps();
    });
  }

  return {
    step: (request, step) => enqueue(queueOf(request), step),
    start: (request, step) => enqueue(`new ${queueOf(request)}`, step),
    exclusive(request, task) {
      const name = queueOf(request);
      const queue = tasks.get(name) ?? { mutex: new Mutex(), count: 0 };
      tasks.set(name, queue);
      queue.count += 1;
      return queue.mutex
        .run(() => (request.socket?.destroyed ? Promise.reject(disconnected()) : task()))
        .finally(() => --queue.count === 0 && tasks.delete(name));
    },
  };
}

/** Makes the handler of every later append route a step, up to its first `await`. */
export function takeTurns(app: App): void {
  const turns = createTurns();
  app.decorate('turns', turns);
  app.addHook('onRoute', (route) => {
    if (route.config?.scope !== 'append') return;
    const { handler } = route;
    route.handler = function (request, reply) {
      // After a disconnect, the body is no longer reserved, and may be only partly decompressed.
      checkConnected(reply);
      if (lengthOf(request) < STEP_BYTES_MIN) return handler.call(this, request, reply);
      const work = turns.start(request, () => {
        checkConnected(reply);
        // A handler that returns nothing answers later. Awaiting its reply waits for that.
        return handler.call(this, request, reply) ?? reply;
      });
      return keepReserved(reply.raw, work);
    };
  });
}
