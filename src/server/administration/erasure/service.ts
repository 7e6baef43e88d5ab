// Erases payloads by appending an erasure event. runtime/maintenance/purge.ts then deletes the
// bytes.
import { QedError } from '../../../core/base/errors.ts';
import { type Node } from '../../runtime/node.ts';
import { erasureEvent, type Erasure } from '../../../core/protocol/system-events/erasure.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { randomSeed } from '../../state/request.ts';

export interface ErasureRequest extends Pick<Erasure, 'ranges' | 'reason'> {
  readonly tenant?: string | undefined;
  readonly salt?: Uint8Array;
}

export interface Erased {
  /** The version of the erasure. */
  readonly version: number;
  /**
   * The named versions that are not erased events of the tenant. Gives no cause, which would
   * disclose the state of other tenants.
   */
  readonly ignored: readonly number[];
}

/** Each node deletes the bytes seconds after applying the erasure. */
export async function eraseEvents(
  node: Node,
  { ranges, reason, tenant, salt = randomSeed() }: ErasureRequest,
  writer?: string,
): Promise<Erased> {
  // A future date would pass the minimum age, and readers could not verify the erasure until then.
  // An erasure inherits the time of the last entry, so the check needs the current state.
  await node.reader.linearize();
  const wrong = node.clock.error();
  if (wrong) throw new QedError(wrong.code, `cannot erase while ${wrong.message}`, { hint: wrong.hint });
  const added = await node.writer.addSystemEvent(erasureEvent, { ranges, reason, salt }, writer, tenant);
  const covered = new Set(added.scope?.covered);
  const named = ranges.flatMap(([first, last]) => versionsFrom(first, last - first + 1));
  return { version: added.versionFirst, ignored: named.filter((version) => !covered.has(version)) };
}
