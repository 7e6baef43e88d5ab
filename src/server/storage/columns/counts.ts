// Counts values in bounded memory. The counts are exact until the memory is full. From then on the
// rarer half is dropped whenever it fills, so a frequent value survives even if it appears late.
import { type Counts } from './question.ts';

/** For all the counters of one answer together. */
export const COUNTER_BYTES_MAX = 24 * 2 ** 20;
/** The memory of a value apart from its characters. */
const VALUE_BYTES = 64;

/** A copy of a substring, which would otherwise keep its whole source in memory. */
export function detach(text: string): string {
  // V8 copies short substrings anyway.
  return text.length < 13 ? text : ` ${text}`.slice(1);
}

const sizeOf = (value: string): number => VALUE_BYTES + 2 * value.length;

export class Counter {
  readonly #bytesMax: number;
  /** The position of each value in the two lists. */
  readonly #positions = new Map<string, number>();
  #values: string[] = [];
  #counts: number[] = [];
  #bytes = 0;
  #dropped = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  add(value: string, count = 1): void {
    const position = this.#positions.get(value);
    if (position !== undefined) this.#counts[position]! += count;
    else {
      this.#insert(detach(value), count);
      if (this.#bytes > this.#bytesMax) this.#dropRarest();
    }
  }

  merge({ values, counts, dropped }: Counts): void {
    for (let i = 0; i < values.length; i++) this.add(values[i]!, counts[i]);
    this.#dropped += dropped;
  }

  /** Valid until the next change. */
  result(): Counts {
    const dropped = this.#dropped;
    return { values: this.#values, counts: this.#counts, dropped, isApproximate: dropped > 0 };
  }

  #insert(value: string, count: number): void {
    this.#positions.set(value, this.#values.length);
    this.#values.push(value);
    this.#counts.push(count);
    this.#bytes += sizeOf(value);
  }

  #dropRarest(): void {
    const { values, counts } = this.result();
    this.#positions.clear();
    this.#values = [];
    this.#counts = [];
    this.#bytes = 0;
    for (const i of counts.map((_, at) => at).sort((a, b) => counts[b]! - counts[a]!))
      if (this.#bytes + sizeOf(values[i]!) <= this.#bytesMax / 2) this.#insert(values[i]!, counts[i]!);
      else this.#dropped += counts[i]!;
  }
}

/** The most frequent values first, and equally frequent ones by value. */
export function topValues({ values, counts }: Counts, limit: number): { value: string; count: number }[] {
  const countMin = new Float64Array(counts).sort().at(-limit) ?? 0;
  const top = [];
  for (let i = 0; i < values.length; i++)
    if (counts[i]! >= countMin) top.push({ value: values[i]!, count: counts[i]! });
  return top.sort((a, b) => b.count - a.count || (a.value < b.value ? -1 : 1)).slice(0, limit);
}
