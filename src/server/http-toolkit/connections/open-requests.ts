// Follows each request from its headers to the end of its response. An open request decides who
// pays for its connection (connection-limit.ts), and ends when its credential does.
//
// A connection belongs to the owner of its latest valid credential, so one that a
// proxy shares among tenants changes hands with each request.
import { type FastifyReply, type FastifyRequest } from 'fastify';
import { type Socket } from 'node:net';
import { QedError } from '../../../core/base/errors.ts';
import { credentialOf, hasValidKey, type Access } from '../auth.ts';
import { ownerOf } from '../owner.ts';
import { type Connections } from './connection-limit.ts';
import { RANK, type Owner } from './fair-pool.ts';
import { type Pacing } from './pacing.ts';

/** How a request is checked while it is open. */
export interface Watch {
  /** Rejects if the request must end. */
  readonly check: () => Promise<void>;
  readonly end: (reason: unknown) => void;
}

export interface OpenRequests {
  /**
   * Call while a credential is being resolved. The connection then leaves its owner, because
   * the request may not come from the tenant of the previous one.
   */
  readonly identifying: (request: FastifyRequest) => void;
  /** Call once `request.credential` is known, while the client is connected. */
  readonly begin: (reply: FastifyReply) => void;
  /**
   * Call before a write is handled. Neither eviction nor revocation then closes its connection, so
   * the client learns the outcome. Throws `busy` if its owner has too many such writes.
   */
  readonly pin: (reply: FastifyReply) => void;
  /** Replaces the default check, for a handler that waits and can end its own request. */
  readonly watch: (reply: FastifyReply, watch: Watch) => void;
  readonly close: () => void;
}

interface OpenRequest {
  /** `new` until the first sweep, so that short requests are never checked. */
  state: 'new' | 'waiting' | 'checking';
  isPinned: boolean;
  watch: Watch | undefined;
}

export interface OpenRequestLimits {
  /** The time between two checks of an open request. */
  readonly recheckMs: number;
  /** A client that stops reading its response for this long is disconnected. */
  readonly requestMs: number;
}

/** Bounds the work of one sweep. Further requests are checked by the next ones. */
const CHECKS_MAX = 512;
/** The owner of writes to a listener that has no API keys. */
const KEYLESS_WRITERS = 'writers';
/**
 * The owner of known connections whose next credential is being resolved. As unauthenticated
 * ones, they would push new connections out of the reserve.
 */
const BETWEEN_OWNERS = 'between owners';

export function trackOpenRequests(
  connections: Connections,
  pacing: Pick<Pacing, 'assign'>,
  access: () => Access,
  limits: OpenRequestLimits,
): OpenRequests {
  /** Least recently checked first. */
  const open = new Map<FastifyReply, OpenRequest>();
  const owners = new WeakMap<Socket, Owner>();
  /** Runs only while requests are open. */
  let timer: NodeJS.Timeout | undefined;

  function identifying({ socket }: FastifyRequest): void {
    if (owners.has(socket)) connections.charge(socket, BETWEEN_OWNERS, RANK.active);
  }

  function begin(reply: FastifyReply): void {
    const { socket, credential } = reply.request;
    if (hasValidKey(credential)) owners.set(socket, ownerOf(credential));
    connections.charge(socket, owners.get(socket), RANK.active);
    pacing.assign(socket, owners.get(socket));
    open.set(reply, { state: 'new', isPinned: false, watch: undefined });
    timer ??= setInterval(sweep, limits.recheckMs).unref();
    // A response closes before the next pipelined request begins (pipelining.ts).
    reply.raw.once('close', () => {
      open.delete(reply);
      connections.charge(socket, owners.get(socket), RANK.idle);
    });
  }

  function pin(reply: FastifyReply): void {
    const entry = open.get(reply);
    if (!entry) return;
    const { socket, credential } = reply.request;
    const owner = ownerOf(credential) ?? KEYLESS_WRITERS;
    if (!connections.canPin(owner)) {
      throw new QedError('busy', 'the tenant or key has too many writes in flight', {
        hint: 'Retry, and send bulk requests over fewer connections.',
      });
    }
    entry.isPinned = true;
    owners.set(socket, owner);
    connections.charge(socket, owner, RANK.pinned);
  }

  function sweep(): void {
    if (open.size === 0) close();
    const due: [FastifyReply, OpenRequest][] = [];
    for (const [reply, entry] of open) {
      const { raw, request } = reply;
      if (reply.sent && !request.socket.timeout) raw.setTimeout(limits.requestMs, () => raw.destroy());
      if (entry.state === 'new') entry.state = 'waiting';
      else if (entry.state === 'waiting' && !entry.isPinned) due.push([reply, entry]);
    }
    for (const [reply, entry] of due.slice(0, CHECKS_MAX)) {
      open.delete(reply);
      open.set(reply, entry);
      void recheck(reply, entry);
    }
  }

  async function recheck(reply: FastifyReply, entry: OpenRequest): Promise<void> {
    const { watch } = entry;
    entry.state = 'checking';
    try {
      await (watch ? watch.check() : checkCredential(reply.request));
    } catch (reason) {
      // The request may have advanced during the check.
      if (!open.has(reply) || entry.isPinned) return;
      if (entry.watch && !reply.sent) entry.watch.end(reason);
      else end(reply, reason);
    } finally {
      entry.state = 'waiting';
    }
  }

  async function checkCredential({ credential, headers }: FastifyRequest): Promise<void> {
    if (!hasValidKey(credential)) return;
    const { rejection } = await credentialOf(access(), headers);
    if (rejection) throw rejection();
  }

  function close(): void {
    clearInterval(timer);
    timer = undefined;
  }

  function watch(reply: FastifyReply, given: Watch): void {
    const entry = open.get(reply);
    if (entry) entry.watch = given;
  }

  return { identifying, begin, pin, watch, close };
}

/** Once the body has arrived, the response belongs to the handler, which a disconnect cancels. */
function end(reply: FastifyReply, reason: unknown): void {
  if (reply.request.raw.complete || reply.sent) reply.raw.destroy();
  else void reply.header('connection', 'close').send(reason);
}
