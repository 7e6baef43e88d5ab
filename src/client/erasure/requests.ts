// The requests of an erasure, and the node's unsigned responses.
import { counted } from '../counted.ts';
import { errorTable, QedError } from '../../core/base/errors.ts';
import { fieldsOf } from '../../core/base/json.ts';
import { isSize } from '../../core/crypto/encoding.ts';
import { type Erasure } from '../../core/protocol/system-events/erasure.ts';
import { type Send } from '../admin/change.ts';
import { get, postJson } from '../../core/verify/live/caller.ts';
import { type VerifierSession } from '../../core/verify/live/session.ts';
import { type ErasureControl, type ErasureProgress } from './control.ts';

const DATE_MS_MAX = 8.64e15;
/** How long one request waits for the archive, at most. */
const POLL_SECONDS = 2;
/** How long a purge may make no progress before the client stops waiting. */
export const STALL_SECONDS = 30;
/** How long requests may fail in between. A node with a large log can take minutes to restart. */
const OUTAGE_SECONDS = 300;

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
  /**
   * Unless `archived`: false once the archive has the erasure event, true while it lacks it, and
   * undefined if that is unknown.
   */
  readonly revertible?: boolean | undefined;
  readonly purge?: Purge | undefined;
  /** Why the last request for this status failed, if it did. */
  readonly outage?: string | undefined;
  readonly locked?: Locked | undefined;
  /** Folders that a recovery has set aside on the node's disk, which no erasure reaches. */
  readonly oldData?: readonly string[] | undefined;
}

/** Counts the archived segments that the current purge has rewritten, and must rewrite. */
type Purge = Pick<ErasureProgress, 'done' | 'total' | 'swept'>;

export interface WaitOptions extends ErasureControl {
  /** Default: as long as the purge advances. */
  readonly waitSeconds?: number | undefined;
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
  signal?: AbortSignal,
): Promise<ArchiveStatus> {
  const wait = Math.ceil(seconds);
  const path = `/erasures/archive?version=${version}&since=${since}&wait=${wait}`;
  return readArchiveStatus(await send({ ...get(path), waitMs: wait * 1000, signal }));
}

/** How long the request before `followPurge` waits for the archive, in seconds. */
export const firstWait = ({ waitSeconds = Infinity }: WaitOptions) => Math.min(waitSeconds, POLL_SECONDS);

/**
 * Waits for the archive. `status` is the result of a request that has waited for `firstWait`. A
 * failed request does not reject: the erasure is already logged, and the caller must learn that.
 */
export async function followPurge(
  { send, now, sleep }: { readonly send: Send } & Pick<VerifierSession, 'now' | 'sleep'>,
  { since, version }: { readonly since: number; readonly version: number },
  status: ArchiveStatus,
  { waitSeconds, signal, onProgress }: WaitOptions,
): Promise<ArchiveStatus> {
  let latest = status;
  // These count seconds. Progress resets `stalled` and `failed`, and an outage resets `stalled`.
  let waited = POLL_SECONDS;
  let stalled = POLL_SECONDS;
  let failed = 0;
  const hasTime = () =>
    waitSeconds === undefined ? stalled < STALL_SECONDS && failed < OUTAGE_SECONDS : waited < waitSeconds;
  while (latest.archived === false && hasTime() && !signal?.aborted) {
    const before = latest;
    const start = now();
    onProgress?.({ phase: 'purging', done: 0, total: 0, ...before.purge, outage: before.outage });
    const seconds = Math.min(POLL_SECONDS, (waitSeconds ?? Infinity) - waited);
    try {
      latest = continued(before, await requestArchiveStatus(send, since, version, seconds, signal));
    } catch (error) {
      if (!(error instanceof QedError)) throw error;
      latest = continued(before, { archived: false, outage: signal?.aborted ? undefined : error.message });
      if (isRefusal(error)) break;
      await sleep(Math.max(0, start + seconds * 1000 - now()), signal);
    }
    const spent = Math.max(seconds, (now() - start) / 1000);
    waited += spent;
    if (hasAdvanced(before, latest)) {
      stalled = 0;
      failed = 0;
    } else if (latest.outage === undefined) stalled += spent;
    else {
      stalled = 0;
      failed = failed + spent;
    }
  }
  return latest;
}

/** Keeps what stays true of an earlier status. That the archive lacked the erasure does not. */
function continued(before: ArchiveStatus, status: ArchiveStatus): ArchiveStatus {
  if (status.archived !== false) return status;
  const revertible = before.revertible === false ? false : status.revertible;
  return {
    ...(before.oldData && { oldData: before.oldData }),
    ...status,
    revertible,
    purge: status.purge ?? before.purge,
  };
}

function hasAdvanced(before: ArchiveStatus, after: ArchiveStatus): boolean {
  if (before.revertible !== false && after.revertible === false) return true;
  // Only the leader counts what it sweeps, and the requests may reach several nodes.
  return (
    after.purge?.done !== before.purge?.done || (after.purge?.swept ?? 0) > (before.purge?.swept ?? Infinity)
  );
}

/** True if repeating the request cannot help, as after its API key was revoked. */
function isRefusal({ code }: QedError): boolean {
  const { status } = errorTable[code];
  return status === 401 || status === 403;
}

export function isSameErasure(a: Erasure, b: Erasure): boolean {
  return a.reason === b.reason && JSON.stringify(a.ranges) === JSON.stringify(b.ranges);
}

function readArchiveStatus(json: unknown): ArchiveStatus {
  const { oldData } = fieldsOf(json);
  if (oldData === undefined) return readPurgeStatus(json);
  if (!Array.isArray(oldData) || !oldData.every((folder) => typeof folder === 'string')) throw malformed();
  return { ...readPurgeStatus(json), oldData };
}

function readPurgeStatus(json: unknown): ArchiveStatus {
  const { archived, revertible, purge, locked } = fieldsOf(json);
  if (archived !== null && typeof archived !== 'boolean') throw malformed();
  if (archived === false)
    return {
      archived,
      revertible: typeof revertible === 'boolean' ? revertible : undefined,
      purge: readPurge(purge),
      outage: undefined,
    };
  if (locked === undefined) return { archived };
  const { objects, until } = fieldsOf(locked);
  if (isCount(objects) && (until === null || (isCount(until) && until <= DATE_MS_MAX)))
    return { archived, locked: { objects, until } };
  throw malformed();
}

function readPurge(json: unknown): ArchiveStatus['purge'] {
  const { done, total, swept } = fieldsOf(json);
  return isCount(done) && isCount(total) ? { done, total, ...(isCount(swept) && { swept }) } : undefined;
}

const isCount = (value: unknown): value is number => typeof value === 'number' && isSize(value);

const malformed = () =>
  new QedError('server-failed', 'unexpected response: expected the result of an erasure');
