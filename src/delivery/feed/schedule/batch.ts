// The events that a feed has read and not yet delivered, in the order of the log.
import { type Account } from './budget.ts';

export interface Item {
  readonly version: number;
  /** The log time. */
  readonly time: number;
  /** The memory that the item takes. */
  readonly bytes: number;
}

export class Batch<I extends Item> {
  account: Account;
  #held: { readonly item: I; readonly readAt: number }[] = [];
  #bytes = 0;

  constructor(account: Account) {
    this.account = account;
  }

  get length(): number {
    return this.#held.length;
  }

  get bytes(): number {
    return this.#bytes;
  }

  at(index: number): I | undefined {
    return this.#held[index]?.item;
  }

  /** When the item was read, or Infinity if there is none. No later item was read earlier. */
  readAt(index: number): number {
    return this.#held[index]?.readAt ?? Infinity;
  }

  first(count: number): readonly I[] {
    return this.#held.slice(0, count).map(({ item }) => item);
  }

  add(item: I, readAt: number): void {
    this.#held.push({ item, readAt });
    this.#bytes += item.bytes;
  }

  keep(isKept: (item: I, index: number) => boolean): void {
    this.#held = this.#held.filter(({ item }, index) => isKept(item, index));
    this.#bytes = this.#held.reduce((sum, { item }) => sum + item.bytes, 0);
  }
}
