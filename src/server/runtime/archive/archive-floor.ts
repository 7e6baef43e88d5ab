// The floor: a manifest sequence that is replicated through consensus before a sealed object is
// evicted or deleted. Any node can then tell that a manifest below it is a rollback.
import { QedError } from '../../../core/base/errors.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { encodeArchiveFloor } from '../../state/record.ts';
import { type ArchiveFloor, type NodeContext, type Node } from '../node.ts';

const TIMEOUT_MS = 5_000;
const POLL_MS = 10;

export function createArchiveFloor(
  { engine, state }: Pick<NodeContext, 'engine' | 'state'>,
  { linearize }: Node['reader'],
): ArchiveFloor {
  return {
    async read() {
      await linearize(AbortSignal.timeout(TIMEOUT_MS));
      return state.archiveFloor;
    },
    async raise(sequence) {
      if (state.archiveFloor >= sequence) return;
      engine.submit(encodeArchiveFloor(sequence));
      for (let waited = 0; state.archiveFloor < sequence; waited += POLL_MS) {
        if (waited >= TIMEOUT_MS || !engine.status().isLeader)
          throw new QedError('no-leader', 'cannot replicate the sequence of the manifest');
        await sleep(POLL_MS);
      }
    },
  };
}
