// The requests of an erasure, and the node's unsigned responses.
import { counted } from '../counted.ts';
import { QedError } from '../../base/errors.ts';
import { fieldsOf } from '../../base/json.ts';
import { isSize } from '../../crypto/encoding.ts';
import { type Erasure } from '../../protocol/system-events/erasure.ts';
import { type Send } from '../admin/change.ts';
import { get, postJson } from '../../verify/live/caller.ts';

const DATE_MS_MAX = 8.64e15;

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

export function isSameErasure(a: Erasure, b: Erasure): boolean {
  return a.reason === b.reason && JSON.stringify(a.ranges) === JSON.stringify(b.ranges);
}

function readArchiveStatus(json: unknown): ArchiveStatus {
  const { archived, locked } = fieldsOf(json);
  if (archived !== null && typeof archived !== 'boolean') throw malformed();
  if (locked === undefined) return { archived };
  const { objects, until } = fieldsOf(locked);
  if (isCount(objects) && (until === null || (isCount(until) && until <= DATE_MS_MAX)))
    return { archived, locked: { objects, until } };
  throw malformed();
}

const isCount = (value: unknown): value is number => typeof value === 'number' && isSize(value);

const malformed = () =>
  new QedError('server-failed', 'unexpected response: expected the result of an erasure');
