// Visits every sequence of moves up to a length, shortest first. A sequence is not run if it equals
// a shorter one: if a move changes nothing where it stands, or if no move uses a snapshot.
import { MOVES, type Move, type Outcome } from './simulate.ts';

export interface Enumeration {
  readonly length: number;
  /** Selects among the longest sequences. Every shard needs the outcomes of the shorter ones. */
  readonly shard: { readonly index: number; readonly count: number };
  readonly run: (moves: readonly Move[]) => Promise<Pick<Outcome, 'idle'>>;
}

/** Resolves with the number of all sequences, including those that equal a shorter one. */
export async function enumerate({ length, shard, run }: Enumeration): Promise<number> {
  const idleAfter = new Map<string, readonly Move[]>();
  let level: (readonly Move[])[] = [[]];
  let total = 0;
  for (let size = 0; size <= length; size++) {
    total += MOVES.length ** size;
    const next: Move[][] = [];
    for (const moves of level) {
      const needed = withoutUnusedSnapshots(moves);
      const key = needed.join();
      const isOurs = size < length || hashOf(key) % shard.count === shard.index;
      if (isOurs && !idleAfter.has(key)) idleAfter.set(key, (await run(needed)).idle);
      const idle = (idleAfter.get(key) ?? []).filter(
        (move) => move !== 'restore' || !moves.includes('snapshot'),
      );
      next.push(...MOVES.filter((move) => !idle.includes(move)).map((move) => [...moves, move]));
    }
    level = next;
  }
  return total;
}

function withoutUnusedSnapshots(moves: readonly Move[]): readonly Move[] {
  return moves.filter((move, at) => {
    const next = moves.slice(at + 1).find((one) => ['snapshot', 'restore', 'clone'].includes(one));
    return move !== 'snapshot' || next === 'restore' || next === 'clone';
  });
}

function hashOf(text: string): number {
  return Buffer.from(text).reduce((hash, byte) => (hash * 31 + byte) % 1_000_003, 0);
}
