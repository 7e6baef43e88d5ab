// An immutable map with string keys. An update copies one of 256 buckets and shares the others.
const BUCKETS = 256;

export class ImmutableMap<Value> {
  readonly size: number;
  private readonly buckets: readonly (ReadonlyMap<string, Value> | undefined)[];

  constructor(buckets: readonly (ReadonlyMap<string, Value> | undefined)[] = [], size = 0) {
    this.buckets = buckets;
    this.size = size;
  }

  get(key: string): Value | undefined {
    return this.buckets[bucketOf(key)]?.get(key);
  }

  with(key: string, value: Value): ImmutableMap<Value> {
    const at = bucketOf(key);
    const buckets = this.buckets.slice();
    const size = buckets[at]?.has(key) ? this.size : this.size + 1;
    buckets[at] = new Map(buckets[at]).set(key, value);
    return new ImmutableMap(buckets, size);
  }

  /** The keys, in no particular order. */
  keys(): string[] {
    return this.buckets.flatMap((bucket) => [...(bucket?.keys() ?? [])]);
  }

  /** The values, in no particular order. */
  values(): Value[] {
    return this.buckets.flatMap((bucket) => [...(bucket?.values() ?? [])]);
  }
}

function bucketOf(key: string): number {
  let sum = 0;
  for (let i = 0; i < key.length; i++) sum = (sum * 31 + key.charCodeAt(i)) % BUCKETS;
  return sum;
}
