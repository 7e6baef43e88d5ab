// What a gateway remembers of its log across restarts and rollbacks: the rotations of its key, and
// its closing. Other heads are not stored, because the log may be restored from an archive.
import { rotationOnlyStore, type HeadStore, type SavedHead } from '../client/verified-head.ts';
import { QedError } from '../base/errors.ts';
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

/** Discarding the head would let one mistaken start revive a retired key or a closed log. */
export function checkSameLog(text: string | undefined, origin: string): void {
  if (text === undefined) return;
  const [stored] = (JSON.parse(text) as SavedHead).checkpoint.split('\n');
  if (stored !== origin)
    throw new QedError(
      'node-mismatch',
      `cannot start the gateway for ${origin}: its spool has a verified rotation or closing of ${stored}`,
      { hint: 'Pass the vkey of that log, with --follow-successor if it is closed.' },
    );
}
