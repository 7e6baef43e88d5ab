// Interned sets of small numbers. An inbox is the set of deliveries that a node may get.
import { Interner } from './plain-data.ts';

export class Inboxes {
  /** The number of the empty inbox. */
  static readonly EMPTY = 0;
  /** The members of each inbox. */
  readonly members: number[][] = [[]];
  readonly #bits = new Interner<number[]>();
  /** The results of `with`, by inbox and member. */
  readonly #larger: (Map<number, number> | undefined)[] = [undefined];

  constructor() {
    this.#bits.idOf([]);
  }

  /** The inbox that has `member` too. */
  with(inbox: number, member: number): number {
    const bits = this.#bits.values[inbox]!;
    // Words of 16 bits stay small integers in every JavaScript engine.
    const word = member >> 4;
    const bit = 1 << (member & 15);
    if (word < bits.length && bits[word]! & bit) return inbox;
    const known = (this.#larger[inbox] ??= new Map<number, number>());
    let larger = known.get(member);
    if (larger !== undefined) return larger;
    const copy = [...bits];
    while (copy.length <= word) copy.push(0);
    copy[word]! |= bit;
    known.set(member, (larger = this.#bits.idOf(copy)));
    if (larger === this.members.length) {
      this.members.push(this.members[inbox]!.concat(member));
      this.#larger.push(undefined);
    }
    return larger;
  }

  /** True if `outer` has every member of `inner`. */
  includes(outer: number, inner: number): boolean {
    if (outer === inner) return true;
    const outerBits = this.#bits.values[outer]!;
    const innerBits = this.#bits.values[inner]!;
    if (innerBits.length > outerBits.length) return false;
    for (let word = innerBits.length - 1; word >= 0; word--)
      if (innerBits[word]! & ~outerBits[word]!) return false;
    return true;
  }
}
