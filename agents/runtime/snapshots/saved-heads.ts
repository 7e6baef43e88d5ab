// Persists the tracker's verified and pending heads. Without the pending ones, a log could hide a
// fork by withholding its proof until the agent restarts.
import { QedError } from '../../../src/core/base/errors.ts';
import { encodeHex, encodeUtf8, equalBytes } from '../../../src/core/crypto/encoding.ts';
import { formatLine, parseLine } from '../../../src/server/gossip/snapshots.ts';
import { type Primitives } from '../../../src/core/protocol/proofs/verify.ts';
import { type Store, type Write } from '../../../src/server/storage/store.ts';
import { type Head } from '../../../src/core/verify/head.ts';
import { openSnapshot, type SnapshotHead } from '../../../src/core/verify/snapshot-head.ts';
import { type HeadState } from '../../../src/core/verify/tracker.ts';
import { type TrustRoot } from '../../../src/core/verify/trust.ts';
import { textOf } from './snapshot-index.ts';

type Heads = Pick<HeadState<SnapshotHead>, 'verified' | 'pending'>;

export interface SavedHead {
  readonly key: Uint8Array;
  readonly head: Head & SnapshotHead;
  readonly isVerified: boolean;
}

// Keys include the origin, so that earlier heads stay until they are linked to a recovered log.
const verifiedKey = ({ origin }: SnapshotHead) => encodeUtf8(`u${origin}`);
const pendingKey = ({ origin, size, root }: SnapshotHead) =>
  encodeUtf8(`u${origin} ${size} ${encodeHex(root)}`);

export async function readHeads(
  store: Store,
  trust: TrustRoot,
  primitives: Primitives,
): Promise<readonly SavedHead[]> {
  const found: SavedHead[] = [];
  for await (const [key, value] of store.range({ from: encodeUtf8('u'), to: encodeUtf8('v') })) {
    try {
      const head = openSnapshot(trust, parseLine(textOf(value)), 'stored', primitives);
      found.push({ key, head, isVerified: equalBytes(key, verifiedKey(head)) });
    } catch (cause) {
      if (cause instanceof QedError && cause.code === 'trust-outdated') throw cause;
      throw new QedError('store-corrupt', "a head in the agent's state is corrupt; use a new --state-dir", {
        cause,
      });
    }
  }
  return found;
}

/** The writes that turn one saved state into the other. They must be atomic. */
export function headWrites(before: Heads, after: Heads): readonly Write[] {
  const had = new Set(before.pending);
  const has = new Set(after.pending);
  const writes: Write[] = [];
  const put = (key: Uint8Array, { signed }: SnapshotHead) =>
    writes.push({ type: 'put', key, value: encodeUtf8(formatLine(signed)) });
  for (const one of had) if (!has.has(one)) writes.push({ type: 'del', key: pendingKey(one.head) });
  for (const one of has) if (!had.has(one)) put(pendingKey(one.head), one.head);
  if (after.verified && after.verified !== before.verified) put(verifiedKey(after.verified), after.verified);
  return writes;
}
