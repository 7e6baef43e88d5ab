// The requests of an erasure, and the node's unsigned responses.
import { counted } from '../counted.ts';
import { QedError } from '../../base/errors.ts';
import { fieldsOf } from '../../base/json.ts';
import { isSize } from '../../crypto/encoding.ts';
import { type Erasure } from '../../protocol/system-events/erasure.ts';
import { type Send } from '../admin/change.ts';
import { get, postJson } from '../../verify/live/caller.ts';
import { type ErasureControl } from './control.ts';

const DATE_MS_MAX = 8.64e15;
/** How long one request waits for the archive, unless the caller limits the whole wait. */
export const POLL_SECONDS = 2;
/** How long a purge may make no progress before the client stops waiting. */
export const STALL_SECONDS = 30;

/** Objects of the archive that may still have the payloads. `until` is null under a legal hold. */
export interface Locked {
  readonly objects: number;
  readonly until: number | null;
}

export function describeLocked({ objects, until }: Locked): string {
  const end = until === null ? 'its legal hold is lifted' : new Date(until).toISOString();
  return `Object Lock retains ${counted(objects, 'object')} of the archive that may contain the payloads, until ${end}. The leader's daily sweep then deletes them`;
}

export interface ArchiveStatus {
  /** Whether the erasure has reached the archive. Null if the log has none. */
  readonly archived: boolean | null;
  /** Set unless `archived`. False once the archive has the erasure event. */
  readonly revertible?: boolean | undefined;
  /** Counts the archived segments that the current purge has rewritten, and must rewrite. */
  readonly purge?: { readonly done: number; readonly total: number } | undefined;
  readonly locked?: Locked | undefined;
}

interface ErasureRequest extends Erasure {
  readonly tenant: string | undefined;
  /** Seconds to wait for the archive. */
  readonly wait: number;
  /** Asks the node to also report the locks of earlier erasures, from this version on. */
  readonly since?: number | undefined;
}

interface ErasureResponse extends ArchiveStatus {
  /** The version of the erasure event. */
  readonly version: number;
  /** The named versions that are not stored events of the tenant. */
  readonly ignored: readonly number[];
}

export async function requestErasure(send: Send, body: ErasureRequest): Promise<ErasureResponse> {
  const fields = fieldsOf(await send({ ...postJson('/erasures', body), waitMs: body.wait * 1000 }));
  const { version, ignored } = fields;
  if (!isCount(version) || !Array.isArray(ignored) || !ignored.every(isCount)) throw malformed();
  return { ...fields, ...readArchiveStatus(fields), version, ignored };
}

export async function requestArchiveStatus(
  send: Send,
  since: number,
  version: number,
  seconds: number,
): Promise<ArchiveStatus> {
  const wait = Math.ceil(seconds);
  const path = `/erasures/archive?version=${version}&since=${since}&wait=${wait}`;
  return readArchiveStatus(await send({ ...get(path), waitMs: wait * 1000 }));
}

/**
 * Waits for the archive as long as its purge advances. `status` is the result of a request that has
 * waited `POLL_SECONDS`. A failed request counts as no progress: the erasure is already logged, and
 * the caller must learn that.
 */
export async function followPurge(
  send: Send,
  { since, version }: { readonly since: number; readonly version: number },
  status: ArchiveStatus,
  { signal, onProgress }: ErasureControl,
): Promise<ArchiveStatus> {
  let latest = status;
  for (let stalled = POLL_SECONDS; latest.archived === false && stalled < STALL_SECONDS;) {
    if (signal?.aborted) break;
    const before = latest;
    onProgress?.({ phase: 'purging', done: 0, total: 0, ...before.purge });
    latest = await requestArchiveStatus(send, since, version, POLL_SECONDS).catch((error: unknown) => {
      if (error instanceof QedError) return before;
      throw error;
    });
    if (latest.archived === false) latest = { ...latest, purge: latest.purge ?? before.purge };
    const hasAdvanced =
      latest.purge?.done !== before.purge?.done || (before.revertible === true && !latest.revertible);
    stalled = hasAdvanced ? 0 : stalled + POLL_SECONDS;
  }
  return latest;
}

export function isSameErasure(a: Erasure, b: Erasure): boolean {
  return a.reason === b.reason && JSON.stringify(a.ranges) === JSON.stringify(b.ranges);
}

function readArchiveStatus(json: unknown): ArchiveStatus {
  const { archived, revertible, purge, locked } = fieldsOf(json);
  if (archived !== null && typeof archived !== 'boolean') throw malformed();
  // A node of an earlier release does not say whether the archive has the erasure event.
  if (archived === false) return { archived, revertible: revertible !== false, purge: readPurge(purge) };
  if (locked === undefined) return { archived };
  const { objects, until } = fieldsOf(locked);
  if (isCount(objects) && (until === null || (isCount(until) && until <= DATE_MS_MAX)))
    return { archived, locked: { objects, until } };
  throw malformed();
}

function readPurge(json: unknown): ArchiveStatus['purge'] {
  const { done, total } = fieldsOf(json);
  return isCount(done) && isCount(total) ? { done, total } : undefined;
}

const isCount = (value: unknown): value is number => typeof value === 'number' && isSize(value);

const malformed = () =>
  new QedError('server-failed', 'unexpected response: expected the result of an erasure');
