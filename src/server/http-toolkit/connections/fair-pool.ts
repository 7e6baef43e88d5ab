// Shares a fixed number of slots, such as connections or long polls, among their owners.
//
// Anyone may use a free slot. When the pool overflows, it evicts one item:
//
//   1. of unauthenticated clients, if they hold more than their reserve;
//   2. otherwise of the owner that holds the most.
//
// Among an owner's items, the lowest rank goes first, and within it the least recently used. An
// owner therefore never loses a slot to one that holds more.

/** The order of eviction within one owner. A pinned item is never evicted. */
export const RANK = { idle: 0, active: 1, pinned: 2 } as const;
export type Rank = (typeof RANK)[keyof typeof RANK];

/** A name from `ownerOf`. Undefined for all unauthenticated clients together. */
export type Owner = string | undefined;

/** The reserve of unauthenticated clients. Every connection needs it until its first request. */
const RESERVE_SHARE = 1 / 4;
/** An owner may pin this many times the slots that are still unpinned: alone, half of the pool. */
const PIN_FACTOR = 2;

interface Account<Item> {
  readonly owner: Owner;
  /** Items by rank, least recently used first. */
  readonly ranks: (Set<Item> | undefined)[];
  size: number;
}

interface Slot<Item> {
  readonly account: Account<Item>;
  readonly rank: Rank;
}

export class FairPool<Item> {
  readonly #max: number;
  readonly #reserve: number;
  readonly #slots = new Map<Item, Slot<Item>>();
  /** No account is empty. */
  readonly #accounts = new Map<Owner, Account<Item>>();
  #pinned = 0;

  constructor(max: number) {
    this.#max = max;
    this.#reserve = Math.floor(max * RESERVE_SHARE);
  }

  /** Adds an item. Returns the item that was evicted for it, which can be the new one. */
  add(item: Item, owner: Owner, rank: Rank): Item | undefined {
    const { account } = this.#insert(item, owner, rank);
    if (this.#slots.size <= this.#max) return undefined;
    const victim = this.#victim(account) ?? item;
    this.delete(victim);
    return victim;
  }

  /** Like `add`, but evicts the new item instead of one with the same owner and rank. */
  offer(item: Item, owner: Owner, rank: Rank): Item | undefined {
    const { account } = this.#insert(item, owner, rank);
    if (this.#slots.size <= this.#max) return undefined;
    const oldest = this.#victim(account) ?? item;
    const victim = account.ranks[rank]!.has(oldest) ? item : oldest;
    this.delete(victim);
    return victim;
  }

  /** Marks an item as just used, and sets its owner and rank. Ignores an item that has left. */
  update(item: Item, owner: Owner, rank: Rank): void {
    const previous = this.#slots.get(item);
    if (!previous) return;
    this.#vacate(item, previous);
    this.#insert(item, owner, rank);
    this.#dropIfEmpty(previous.account);
  }

  delete(item: Item): void {
    const slot = this.#slots.get(item);
    if (!slot) return;
    this.#slots.delete(item);
    this.#vacate(item, slot);
    this.#dropIfEmpty(slot.account);
  }

  /** False if one more pinned item would leave too few slots that others can obtain by eviction. */
  canPin(owner: Owner): boolean {
    const unpinned = this.#max - this.#reserve - this.#pinned;
    return pinnedBy(this.#accounts.get(owner)) < PIN_FACTOR * unpinned;
  }

  #insert(item: Item, owner: Owner, rank: Rank): Slot<Item> {
    const account = this.#accounts.get(owner) ?? { owner, ranks: [], size: 0 };
    if (account.size === 0) this.#accounts.set(owner, account);
    (account.ranks[rank] ??= new Set()).add(item);
    account.size += 1;
    if (rank === RANK.pinned) this.#pinned += 1;
    const slot = { account, rank };
    this.#slots.set(item, slot);
    return slot;
  }

  #vacate(item: Item, { account, rank }: Slot<Item>): void {
    account.ranks[rank]!.delete(item);
    account.size -= 1;
    if (rank === RANK.pinned) this.#pinned -= 1;
  }

  #dropIfEmpty({ owner, size }: Account<Item>): void {
    if (size === 0) this.#accounts.delete(owner);
  }

  /** In a tie, the account that has just grown loses. */
  #victim(grown: Account<Item>): Item | undefined {
    const unauthenticated = this.#accounts.get(undefined);
    if (unauthenticated && unauthenticated.size > this.#reserve) return firstToEvict(unauthenticated);
    let largest: Account<Item> | undefined;
    for (const account of [grown, ...this.#accounts.values()]) {
      if (account === unauthenticated || account.size <= (largest?.size ?? 0)) continue;
      if (account.size > pinnedBy(account)) largest = account;
    }
    return largest && firstToEvict(largest);
  }
}

function pinnedBy(account: Account<unknown> | undefined): number {
  return account?.ranks[RANK.pinned]?.size ?? 0;
}

function firstToEvict<Item>({ ranks }: Account<Item>): Item | undefined {
  const [first] = ranks.slice(0, RANK.pinned).find((items) => items !== undefined && items.size > 0) ?? [];
  return first;
}
