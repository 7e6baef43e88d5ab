// Erases payloads by appending an erasure event. The retention service then deletes the bytes.
import { QedError } from '../../base/errors.ts';
import { equalBytes } from '../../crypto/encoding.ts';
import { type Node } from '../../node/node.ts';
import { erasureEvent, type Erasure } from '../../protocol/system-events/erasure.ts';
import { tenantIdIn, versionsFrom } from '../../state/payloads.ts';
import { randomSeed } from '../../state/request.ts';

export interface ErasureRequest extends Pick<Erasure, 'ranges' | 'reason'> {
  readonly tenant?: string | undefined;
  readonly salt?: Uint8Array;
}

/** Returns the version of the erasure. Each node deletes the bytes seconds after applying it. */
export async function eraseEvents(
  node: Node,
  { ranges, reason, tenant, salt = randomSeed() }: ErasureRequest,
  writer?: string,
): Promise<{ readonly version: number }> {
  // A future date would pass the minimum age, and readers could not verify the erasure until then.
  // An erasure inherits the time of the last entry, so the check needs the current state.
  await node.reader.linearize();
  const wrong = node.clock.error();
  if (wrong) throw new QedError(wrong.code, `cannot erase while ${wrong.message}`, { hint: wrong.hint });
  const added = await node.writer.addSystemEvent(erasureEvent, { ranges, reason, salt }, writer, tenant);
  return { version: added.versionFirst };
}

/**
 * The named versions that are not erased events of the erasure's tenant. Gives no cause, which
 * would disclose the state of other tenants.
 */
export function ignoredVersions({ reader }: Node, erasure: number, ranges: Erasure['ranges']): number[] {
  const tenantId = tenantIdIn(reader.header(erasure));
  const isErased = (version: number): boolean =>
    equalBytes(tenantIdIn(reader.header(version)), tenantId) && reader.erasedBy(version) !== undefined;
  return ranges
    .flatMap(([first, last]) => versionsFrom(first, last - first + 1))
    .filter((version) => !isErased(version));
}
