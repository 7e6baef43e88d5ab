import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';
import { ImmutableMap } from './immutable-map.ts';

function mapOf(size: number): ImmutableMap<number> {
  let map = new ImmutableMap<number>();
  for (let i = 0; i < size; i++) map = map.with(`key ${i}`, i);
  return map;
}

it('agrees with a Map, and never changes an earlier version', () => {
  const random = seededRandom(testSeed());
  const keys = Array.from({ length: 2_000 }, (_, i) => `key ${i}`);
  const reference = new Map<string, number>();
  const saved: [ImmutableMap<number>, Map<string, number>][] = [];
  let map = new ImmutableMap<number>();
  for (let step = 0; step < 3_000; step++) {
    if (step % 500 === 0 || step === 17) saved.push([map, new Map(reference)]);
    const key = random.pick(keys);
    map = map.with(key, step);
    reference.set(key, step);
  }
  for (const [actual, expected] of [...saved, [map, reference] as const]) {
    const values = actual.values();
    expect(new Map(actual.keys().map((key, i) => [key, values[i]]))).toEqual(expected);
    expect(actual.size).toBe(expected.size);
    expect(keys.filter((key) => actual.get(key) !== expected.get(key))).toEqual([]);
  }
});

it.each([100, 20_000])('copies a few entries for each key while it grows to %i keys', (size) => {
  // The constructor of a Map copies with this method too. A spy would record every call.
  const original = Object.getOwnPropertyDescriptor(Map.prototype, 'set')!;
  let copied = 0;
  Map.prototype.set = function (this: Map<unknown, unknown>, ...entry) {
    copied++;
    return (original.value as typeof this.set).apply(this, entry);
  };
  try {
    mapOf(size);
  } finally {
    Object.defineProperty(Map.prototype, 'set', original);
  }
  expect(copied / size).toBeGreaterThanOrEqual(1);
  expect(copied / size).toBeLessThan(16);
});
