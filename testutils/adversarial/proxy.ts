// An in-process proxy that records exchanges and applies mutations. Its clock is virtual, so
// backoff and timeouts take no time.
import { setImmediate } from 'node:timers/promises';
import { type Transport, type TransportResponse } from '../../src/client/transport/transport.ts';
import { QedError } from '../../src/core/base/errors.ts';

export interface Request {
  readonly method: string;
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array | undefined;
}
export type Response = TransportResponse;
export type Upstream = (request: Request) => Promise<Response>;

export interface Exchange {
  /** Identifies the exchange across runs: its route, and its position among those of the route. */
  readonly id: string;
  readonly request: Request;
  readonly response: Response;
}

export interface Mutation {
  readonly name: string;
  readonly respond: Upstream;
  /** True if the mutation can present a genuine older state, which only a maximum age rules out. */
  readonly isReplay?: boolean;
  /** By default it also applies to retries. `rest` covers all subsequent requests. */
  readonly scope?: 'once' | 'rest';
}

/** Mutations by the ID of their exchange. */
export type Attack = ReadonlyMap<string, Mutation>;

export interface Network {
  readonly transport: Transport;
  readonly now: () => number;
  readonly sleep: (milliseconds: number, signal?: AbortSignal) => Promise<void>;
}

/** Ends operations that retry indefinitely by design, such as following the log. */
const REQUESTS_MAX = 40;

export function routeOf({ method, url }: Request): string {
  const { port, pathname } = new URL(url);
  return `${method} :${port}${pathname.replace(/\d+|latest/g, '*')}`;
}

/** Equal for a request and its retries. */
export function keyOf({ method, url, body }: Request): string {
  return `${method} ${url.replace(/[?&]stale=true/, '')} ${Buffer.from(body ?? []).toString('latin1')}`;
}

export function createProxy(upstream: Upstream, attack: Attack, startTime: number) {
  const exchanges: Exchange[] = [];
  const countByRoute = new Map<string, number>();
  const retried = new Map<string, Mutation>();
  const inFlight = new Set<Promise<Response>>();
  let time = startTime;
  let requests = 0;
  let fallback = upstream;

  function idOf(request: Request): string {
    const route = routeOf(request);
    const count = (countByRoute.get(route) ?? 0) + 1;
    countByRoute.set(route, count);
    return `${route} #${count}`;
  }

  const network: Network = {
    async transport(method, url, headers, body) {
      if (++requests > REQUESTS_MAX) throw new QedError('bad-request', 'too many requests');
      const request = { method, url, headers, body };
      const id = idOf(request);
      const mutation = attack.get(id) ?? retried.get(keyOf(request));
      if (mutation && mutation.scope !== 'once') retried.set(keyOf(request), mutation);
      if (mutation?.scope === 'rest') fallback = mutation.respond;
      const pending = (mutation?.respond ?? fallback)(request);
      inFlight.add(pending);
      const response = await pending.finally(() => inFlight.delete(pending));
      exchanges.push({ id, request, response });
      return response;
    },
    now: () => time,
    async sleep(milliseconds, signal) {
      // Time stands still while a request is in flight, so a slow machine causes no timeouts.
      do {
        await Promise.allSettled(inFlight);
        await setImmediate();
        if (signal?.aborted) return;
      } while (inFlight.size > 0);
      time += Math.ceil(milliseconds);
    },
  };
  return { network, exchanges };
}
