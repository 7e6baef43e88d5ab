// Lets synchronous logic depend on slow reads. A generator yields the versions whose entries and
// headers it is about to read, and is resumed once they are in memory.
import { type Entries } from '../../storage/segments/entries.ts';

export type Reads<Result> = Generator<readonly number[], Result, void>;

/** Runs both in lockstep, so that their reads are concurrent. */
export function* both<A, B>(first: Reads<A>, second: Reads<B>): Reads<[A, B]> {
  let a = first.next();
  let b = second.next();
  while (!a.done || !b.done) {
    yield [...(a.done ? [] : a.value), ...(b.done ? [] : b.value)];
    if (!a.done) a = first.next();
    if (!b.done) b = second.next();
  }
  return [a.value, b.value];
}

/** The first step may also prove the versions in `initial`. */
export async function runReads<Result>(
  entries: Pick<Entries, 'load' | 'loadHeaders'>,
  initial: readonly number[],
  reads: Reads<Result>,
): Promise<Result> {
  const resume = () => reads.next();
  let step = await entries.load(initial, resume);
  while (!step.done) step = await entries.loadHeaders(step.value, resume);
  return step.value;
}
