import { objectName, type ObjectClass } from '../../src/server/archive/object-names.ts';
import { type Steps } from '../../src/server/archive/publish/effects.ts';
import { ManifestWriter } from '../../src/server/archive/publish/manifest-writer.ts';
import { nativeDigest } from '../../src/core/crypto/hash-node.ts';
import { simulate, type Mutation } from './simulate.ts';
import { seedList } from '../fixtures/seeds.ts';

class ContentAddressed extends ManifestWriter {
  override newName(of: ObjectClass, _epoch: number, content: Uint8Array): string {
    return objectName(of, { epoch: 0, counter: 0, random: nativeDigest(content).subarray(0, 8) });
  }
}

class KeepsClaim extends ManifestWriter {
  override release(): void {}
}

class SweepsWithoutFence extends ManifestWriter {
  override *fence(): Steps<void> {}
}

it('loses and resurrects nothing under crashes, delays and rollbacks', () => {
  for (const seed of seedList(15, 0)) expect([seed, simulate(seed)]).toEqual([seed, undefined]);
});

// If a change makes a seed stale, the search only takes longer.
it.each<[string, number, Mutation]>([
  ['content-addressed names', 0, { Writer: ContentAddressed }],
  ['an epoch that is kept after a timeout', 0, { Writer: KeepsClaim }],
  ['sweeping the objects of later epochs', 2, { Writer: SweepsWithoutFence }],
  ['a lagging writer', 14, { results: { isPrefix: true } }],
  ['a missing floor', 3, { results: { readFloor: 0 } }],
])('detects %s', (_bug, first, mutation) => {
  let violation: string | undefined;
  for (let seed = first; !violation && seed < first + 500; seed++) violation = simulate(seed, mutation);
  expect(violation).toMatch(/missing|lost|erased|evicted/);
});
