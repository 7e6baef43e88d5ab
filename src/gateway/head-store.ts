// What a gateway remembers of its log across restarts and rollbacks: the rotations of its key, and
// its closing. Other heads are not stored, because the log may be restored from an archive.
import { rotationOnlyStore, type HeadStore, type SavedHead } from '../client/verified-head.ts';
import { isClosed } from '../protocol/system-events/closing.ts';
import { parseSignedSnapshot } from '../protocol/proofs/proof.ts';

export function isClosedHead(saved: unknown): boolean {
  if (saved === undefined) return false;
  const { rotations: _, ...signed } = saved as SavedHead;
  return isClosed(parseSignedSnapshot(signed).snapshot);
}

/** `load` and `save` access the same string. */
export function gatewayHeadStore(
  load: () => string | undefined,
  save: (text: string) => Promise<unknown>,
): HeadStore {
  const rotationsOnly = rotationOnlyStore(load, save);
  return {
    load: rotationsOnly.load,
    async save(head) {
      await rotationsOnly.save(head);
      if (!isClosedHead(head)) return;
      const stored = (await rotationsOnly.load()) as SavedHead | undefined;
      // Otherwise a holder of the key could close a fork, and name another successor.
      if (!isClosedHead(stored)) await save(JSON.stringify({ ...head, rotations: stored?.rotations }));
    },
  };
}

/** A head with rotations is never discarded, or a mistaken vkey would revive a retired key. */
export function isDiscardable(text: string | undefined, origin: string): boolean {
  if (text === undefined) return false;
  const { checkpoint, rotations } = JSON.parse(text) as SavedHead;
  return rotations === undefined && !checkpoint.startsWith(`${origin}\n`);
}
