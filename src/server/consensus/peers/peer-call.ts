// Typed calls between members. Both sides use one declaration, so they cannot disagree about a
// path or an encoding. src/server/runtime/peer-api.ts has the table of all calls.
import { assert } from '../../../core/base/errors.ts';
import { decodeDecimal, encodeU64, readU64 } from '../../../core/crypto/encoding.ts';
import { type FetchOptions, type Peer } from './peer.ts';

/**
 * A parameter in one segment of a path. The last parameter of a call takes the rest of the path.
 */
export interface Parameter<Value> {
  readonly format: (value: Value) => string;
  /** Reads the value from a path segment. Undefined if the text is invalid. */
  readonly parse: (text: string) => Value | undefined;
}

/** By default, a malformed response decodes as undefined, and the caller decides what follows. */
export interface Codec<Sent, Received = Sent | undefined> {
  readonly encode: (value: Sent) => Uint8Array;
  readonly decode: (bytes: Uint8Array) => Received;
}

export interface PeerCall<Request, Sent, Received> {
  /** The start of the path: one or two segments. */
  readonly name: string;
  /** The call's arguments, in the order in which they follow its name in the path. */
  readonly parameters: { readonly [Name in keyof Request]: Parameter<Request[Name]> };
  readonly response: Codec<Sent, Received>;
  /** A caller may override them. */
  readonly limits: Omit<FetchOptions, 'signal'> & { readonly bytesMax: number; readonly timeoutMs: number };
  /** The oldest supported peer version with this call. Make it only from that cluster version. */
  readonly since: number;
  /** What the call does, for docs/reference/peer-protocol.md. */
  readonly summary: string;
}

/** A call with its handler. */
export interface PeerRoute {
  readonly name: string;
  /**
   * Handles the call, given the segments after its name. Undefined if they are invalid or nothing
   * is there.
   */
  readonly serve: (segments: readonly string[]) => Promise<Uint8Array | undefined>;
}

/** Undefined if there is nothing at the path, which the caller receives as `not-found`. */
export type PeerRouter = (path: string) => Promise<Uint8Array | undefined>;

export const NUMBER: Parameter<number> = { format: String, parse: decodeDecimal };
export const U64: Codec<number> = { encode: encodeU64, decode: (bytes) => readU64(bytes) };

/** Infers the types of a call. */
export function declareCall<Request, Sent, Received>(
  declared: PeerCall<Request, Sent, Received>,
): PeerCall<Request, Sent, Received> {
  return declared;
}

/** Rejects with the error that the peer sent, or with `unreachable`. */
export async function call<Request, Sent, Received>(
  peer: Peer,
  { name, parameters, response, limits }: PeerCall<Request, Sent, Received>,
  request: NoInfer<Request>,
  options?: FetchOptions,
): Promise<Received> {
  const segments = namesOf(parameters).map((key) => parameters[key].format(request[key]));
  return response.decode(await peer.fetch([name, ...segments].join('/'), { ...limits, ...options }));
}

/** The handler runs only if all parameters are valid. It returns undefined for `not-found`. */
export function route<Request, Sent, Received>(
  { name, parameters, response }: PeerCall<Request, Sent, Received>,
  handler: (request: Request) => NoInfer<Sent> | undefined | Promise<NoInfer<Sent> | undefined>,
): PeerRoute {
  const keys = namesOf(parameters);

  function parse(segments: readonly string[]): Request | undefined {
    if (keys.length === 0 ? segments.length > 0 : segments.length < keys.length) return undefined;
    const request: Partial<Request> = {};
    for (const [at, key] of keys.entries()) {
      const text = at === keys.length - 1 ? segments.slice(at).join('/') : segments[at]!;
      const value = parameters[key].parse(text);
      if (value === undefined) return undefined;
      request[key] = value;
    }
    return request as Request;
  }

  return {
    name,
    async serve(segments) {
      const request = parse(segments);
      const result = request === undefined ? undefined : await handler(request);
      return result === undefined ? undefined : response.encode(result);
    },
  };
}

/**
 * Each call has one route, so the order of the routes does not matter. Other paths go to
 * `fallback`.
 */
export function createRouter(routes: readonly PeerRoute[], fallback?: PeerRouter): PeerRouter {
  const byName = new Map(routes.map((one) => [one.name, one]));
  assert(byName.size === routes.length, 'a peer call has two routes');
  return async (path) => {
    const segments = path.split('/');
    for (const length of [1, 2]) {
      const found = byName.get(segments.slice(0, length).join('/'));
      if (found) return found.serve(segments.slice(length));
    }
    return fallback?.(path);
  };
}

/** Passes every failure of these routes through `report`, and throws what it returns. */
export function reportingErrors(
  routes: readonly PeerRoute[],
  report: (error: unknown) => unknown,
): PeerRoute[] {
  return routes.map(({ name, serve }) => ({
    name,
    serve: (segments) =>
      serve(segments).catch((error: unknown) => {
        throw report(error);
      }),
  }));
}

function namesOf<Request>(parameters: PeerCall<Request, never, unknown>['parameters']): (keyof Request)[] {
  return Object.keys(parameters) as (keyof Request)[];
}
