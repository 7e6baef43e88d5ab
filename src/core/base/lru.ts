// A cache that evicts the least recently used values once their total weight exceeds a capacity.

export interface LruOptions<Value> {
  /** Returns the weight of a value. Default: 1. */
  readonly weigh?: (value: Value) => number;
  readonly dispose?: (value: Value) => void;
}

export class Lru<Key, Value extends object> {
  readonly #values = new Map<Key, Value>();
  readonly #capacity: number;
  readonly #options: LruOptions<Value>;
  #weight = 0;

  constructor(capacity: number, options: LruOptions<Value> = {}) {
    this.#capacity = capacity;
    this.#options = options;
  }

  /**
   * Returns the cached value, or loads it. The value stays in the cache until the next call, even
   * if it exceeds the capacity.
   */
  get(key: Key, load: () => Value): Value {
    const value = this.#values.get(key) ?? load();
    if (!this.#values.delete(key)) {
      this.#weight += this.#options.weigh?.(value) ?? 1;
      if (this.#weight > this.#capacity) this.#evict();
    }
    this.#values.set(key, value);
    return value;
  }

  /** Returns the cached value without marking it as recently used. */
  peek(key: Key): Value | undefined {
    return this.#values.get(key);
  }

  /** Like `get`, but a hit does not count as a use. In a large cache that is much faster. */
  peekOrLoad(key: Key, load: () => Value): Value {
    return this.#values.get(key) ?? this.get(key, load);
  }

  delete(key: Key): void {
    const value = this.#values.get(key);
    if (value === undefined) return;
    this.#values.delete(key);
    this.#weight -= this.#options.weigh?.(value) ?? 1;
    this.#options.dispose?.(value);
  }

  clear(): void {
    for (const key of this.#values.keys()) this.delete(key);
  }

  /**
   * Evicts the oldest values. A large cache evicts several at once, because a Map is slow to find
   * its first key.
   */
  #evict(): void {
    const target = this.#capacity - Math.floor(this.#capacity / 128);
    for (const oldest of this.#values.keys()) {
      if (this.#weight <= target) break;
      this.delete(oldest);
    }
  }
}

/**
 * Loads a value through the cache, so that concurrent callers share one request. A failure is not
 * cached.
 */
export function shared<Value>(cache: Lru<string, Promise<Value>>, key: string, load: () => Promise<Value>) {
  return cache.get(key, () =>
    load().catch((error: unknown) => {
      cache.delete(key);
      throw error;
    }),
  );
}
