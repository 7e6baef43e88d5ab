// Encoding of a membership change:
//   transition u8 ‖ number of changes u16 ‖ (type u8 ‖ id u64) for each change ‖ context
// Leaving a joint membership is encoded as zero bytes, so that size limits never block it.
import { ByteWriter, tryDecode } from '../../../core/base/bytes.ts';
import { assert } from '../../../core/base/errors.ts';
import type { Change, ConfChange, Transition } from './membership.ts';
import { noBytes } from './message.ts';

const transitions: readonly Transition[] = ['auto', 'implicit', 'explicit'];
const types: readonly Change['type'][] = ['voter', 'remove', 'update', 'learner'];

const MAX_CHANGES = 1_000;

export function encodeChange(change: ConfChange): Uint8Array {
  const { transition, changes, context } = change;
  if (transition === 'auto' && changes.length === 0 && context.length === 0) return noBytes;
  assert(changes.length <= MAX_CHANGES, `a membership change of ${changes.length} members`);
  const out = new ByteWriter().u8(transitions.indexOf(transition)).u16(changes.length);
  for (const { type, id } of changes) out.u8(types.indexOf(type)).u64(id);
  return out.bytes(context).finish();
}

/** Returns undefined for malformed input, which may come from a peer. */
export function decodeChange(bytes: Uint8Array): ConfChange | undefined {
  if (bytes.length === 0) return { transition: 'auto', changes: [], context: noBytes };
  return tryDecode(bytes, (reader) => {
    const transition = reader.oneOf(transitions);
    const length = reader.u16();
    if (length > MAX_CHANGES) reader.fail('too many changes');
    const changes = Array.from({ length }, () => ({ type: reader.oneOf(types), id: reader.u64() }));
    return { transition, changes, context: reader.rest().slice() };
  });
}
