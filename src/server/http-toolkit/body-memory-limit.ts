// Limits the memory for bodies across all connections of a listener. Memory is reserved for bytes
// that exist, never for a declared length, and released when the response ends.
// `keepReserved` delays that for a body that is still in use.
//
// The limit assumes that processing copies a body several times. A body that is still arriving
// exists only once, and takes that much less from others, so a stalled one cannot lock them out.
// Two large bodies may not fit once both are complete. The second then waits for the first.
import { type IncomingMessage, type ServerResponse } from 'node:http';
import { finished, Transform, type Readable, type TransformCallback } from 'node:stream';
import { QedError } from '../../core/base/errors.ts';
import { ANONYMOUS, isBound, type Credential } from './auth.ts';
import { describeOwner, ownerOf } from './owner.ts';

export interface BodyMemoryLimit {
  /** Reserves memory for a body that is already in memory. Throws `busy` at the limit. */
  readonly reserve: (bytes: number, response: ServerResponse) => void;
  /** Throws `busy` if a new body of this size neither fits now nor may wait. Reserves nothing. */
  readonly check: (bytes: number, credential: Credential) => void;
  /**
   * Reserves memory as chunks of a body arrive. At the limit, the stream fails with `busy` and
   * releases its memory at once, so that the last of several competing bodies completes.
   */
  readonly reserveStreaming: (body: Readable, response: ServerResponse, credential?: Credential) => Readable;
}

/** No owner holds more of the limit. The rest must fit the largest append (budget.ts). */
const OWNER_SHARE = 4 / 5;
/**
 * The share of the limit for an owner that is bound to a tenant. One of its bodies at a time may
 * exceed it, so that a large body is never starved.
 */
const TENANT_SHARE = 1 / 4;

/** A body up to this size may use the reserve, so that large ones cannot lock it out. */
export const SMALL_BODY_BYTES = 64 * 1024;
/** The size of that reserve, in addition to the limit. */
const RESERVE_SHARE = 1 / 16;

/** The longest that a large body waits for those of others to be answered. */
const WAIT_MS_MAX = 10_000;

/** The refusal of a body that will fit once the complete bodies of others are answered. */
class OccupiedError extends QedError {}

/** What the bodies of one owner hold. */
interface Account {
  bytes: number;
  /** The part of `bytes` in bodies that are small so far. */
  smallBytes: number;
  /** The body that may exceed the share of a tenant. */
  overdrawnBy?: Readable | undefined;
}

const ifSmall = (bytes: number): number => (bytes <= SMALL_BODY_BYTES ? bytes : 0);

/** By response, the work that uses the body of its request. */
const bodyUsers = new WeakMap<ServerResponse, Promise<unknown>>();

/**
 * Keeps the body of a request reserved until `work` settles, and returns `work`. A disconnect ends
 * the response, but does not free a body that waits in a queue. Call while the client is connected.
 */
export function keepReserved<Result>(response: ServerResponse, work: Promise<Result>): Promise<Result> {
  bodyUsers.set(response, work);
  return work;
}

/** `copies` is how many times the memory budget counts each byte of the limit. */
export function createBodyMemoryLimit(bytesMax: number, copies = 1): BodyMemoryLimit {
  let reserved = 0;
  /** The part of `reserved` in bodies that have not ended. */
  let arriving = 0;
  /** The functions that resume the waiting bodies, in order of arrival. */
  const waiting: (() => void)[] = [];
  const accounts = new Map<string | undefined, Account>();
  const accountOf = (owner: string | undefined): Account =>
    accounts.get(owner) ?? { bytes: 0, smallBytes: 0 };

  /** The use of the limit if an arriving body that holds `held` bytes ended now. */
  function usedWith(held: number): number {
    const others = arriving - held;
    return reserved - others + others / copies;
  }

  function checkTotal(bytes: number, held: number, max: number, owner: string | undefined): void {
    if (usedWith(held) + bytes <= max) return;
    // A smaller body fits beside any one owner, so its refusal means that the listener is full.
    const isLarge = held + bytes > bytesMax * (1 - OWNER_SHARE);
    const isOnlyBody = owner !== undefined && accountOf(owner).bytes === held;
    // Waiting only for complete bodies cannot deadlock, because those wait for no memory.
    const fitsLater = usedWith(held) - (reserved - arriving) + bytes <= max;
    throw new (isLarge && isOnlyBody && fitsLater ? OccupiedError : QedError)(
      'busy',
      `cannot buffer the body: memory limit reached (${reserved} bytes in flight)`,
    );
  }

  /** Returns the total that admitted the bytes, which includes the reserve for a small body. */
  function check(bytes: number, credential: Credential, body?: Readable, held = 0): number {
    const owner = ownerOf(credential);
    const account = accountOf(owner);
    const isSmall = owner !== undefined && held + bytes <= SMALL_BODY_BYTES;
    const reserve = bytesMax * RESERVE_SHARE;
    const fitsReserve =
      account.smallBytes + bytes <= reserve * TENANT_SHARE && usedWith(held) + bytes <= bytesMax + reserve;
    if (isSmall && fitsReserve) return bytesMax + reserve;
    const mayOverdraw = !isBound(credential) || (account.overdrawnBy ?? body) === body;
    if (owner !== undefined && account.bytes + bytes > bytesMax * (mayOverdraw ? OWNER_SHARE : TENANT_SHARE))
      throw new QedError('busy', `${describeOwner(credential)} has too many request bodies in flight`);
    checkTotal(bytes, held, bytesMax, owner);
    return bytesMax;
  }

  /** A body that still does not fit keeps its place in the order. */
  function resumeWaiting(): void {
    for (const resume of waiting.splice(0)) resume();
  }

  function reserveStreaming(body: Readable, response: ServerResponse, credential = ANONYMOUS): Readable {
    const owner = ownerOf(credential);
    let held = 0;
    let totalMax = Infinity;
    let hasEnded = false;
    let isReleased = false;
    let isPatient = true;
    let patience: NodeJS.Timeout | undefined;

    function hold(bytes: number): void {
      totalMax = check(bytes, credential, body, held);
      const account = accountOf(owner);
      accounts.set(owner, account);
      account.smallBytes += ifSmall(held + bytes) - ifSmall(held);
      held += bytes;
      reserved += bytes;
      arriving += bytes;
      account.bytes += bytes;
      if (account.bytes > bytesMax * TENANT_SHARE) account.overdrawnBy ??= body;
    }

    /** Other bodies may have taken the room for the copies since the last chunk. */
    function end(): void {
      checkTotal(0, held, totalMax, owner);
      hasEnded = true;
      arriving -= held;
    }

    function release(): void {
      if (isReleased) return;
      isReleased = true;
      const account = accountOf(owner);
      reserved -= held;
      if (!hasEnded) arriving -= held;
      account.bytes -= held;
      account.smallBytes -= ifSmall(held);
      if (account.overdrawnBy === body) account.overdrawnBy = undefined;
      if (account.bytes === 0) accounts.delete(owner);
      clearTimeout(patience);
      resumeWaiting();
    }

    finished(response, () => {
      const work = bodyUsers.get(response);
      if (work) void work.then(release, release);
      else release();
    });
    function advance(step: () => void, done: TransformCallback, chunk?: Buffer): void {
      // The body of a rejected request may still be arriving.
      if (isReleased) {
        done();
        return;
      }
      try {
        step();
        done(null, chunk);
      } catch (error) {
        if (error instanceof OccupiedError && isPatient) {
          waiting.push(() => advance(step, done, chunk));
          patience ??= setTimeout(() => {
            isPatient = false;
            resumeWaiting();
          }, WAIT_MS_MAX);
          return;
        }
        release();
        done(error instanceof Error ? error : new Error(String(error)));
      }
    }

    const counted = new Transform({
      transform: (chunk: Buffer, _encoding, done) => advance(() => hold(chunk.length), done, chunk),
      flush: (done) => advance(end, done),
    });
    // A rejected request has no reader, and an unhandled error would end the process.
    counted.on('error', () => undefined);
    body.once('error', (error) => counted.destroy(error));
    return body.pipe(counted);
  }

  return {
    reserve: (bytes: number, response: ServerResponse) => {
      check(bytes, ANONYMOUS);
      reserved += bytes;
      finished(response, () => (reserved -= bytes));
    },
    check(bytes, credential) {
      try {
        check(bytes, credential);
      } catch (error) {
        if (!(error instanceof OccupiedError)) throw error;
      }
    },
    reserveStreaming,
  };
}

/** The declared body length: 0 without a body, undefined for a chunked one. */
export function bodyBytesOf({ headers }: Pick<IncomingMessage, 'headers'>): number | undefined {
  const declared = headers['content-length'];
  if (declared !== undefined) return Number(declared);
  return headers['transfer-encoding'] === undefined ? 0 : undefined;
}
