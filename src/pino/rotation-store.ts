// Stores the log's key rotations for all processes that share a spool, so that none of them trusts
// a retired key. Other heads are not stored, to limit disk I/O.
import { readFileSync } from 'node:fs';
import { editFileAtomicSync } from '../base/atomic-file.ts';
import { QedError, reasonOf } from '../base/errors.ts';
import { fieldOf } from '../base/json.ts';
import { checkUnchanged, type HeadStore, type SavedHead } from '../client/verified-head.ts';

export function rotationStore(path: string): HeadStore {
  function read(): SavedHead | undefined {
    try {
      return JSON.parse(readFileSync(path, 'utf8')) as SavedHead;
    } catch (cause) {
      if (fieldOf(cause, 'code') === 'ENOENT') return undefined;
      throw new QedError('store-failed', `cannot read ${path}: ${reasonOf(cause)}`, { cause });
    }
  }

  /** Makes the client load the file if that has a rotation that the head lacks. */
  function readCovered({ rotations = [] }: SavedHead, previous: unknown): SavedHead | undefined {
    const stored = read();
    if (stored?.rotations?.some(({ note }, i) => note !== rotations[i]?.note))
      checkUnchanged(stored, previous);
    return stored;
  }

  const countOf = (head: SavedHead | undefined): number => head?.rotations?.length ?? 0;
  return {
    load: () => Promise.resolve().then(read),
    save(head, previous) {
      if (countOf(head) > countOf(readCovered(head, previous)))
        editFileAtomicSync(path, () => {
          // Again under the lock, because another process may have written in between.
          readCovered(head, previous);
          return JSON.stringify(head);
        });
      return Promise.resolve();
    },
  };
}
