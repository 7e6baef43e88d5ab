// Tests conflict detection and cache eviction.
import { contradict, Recent } from './snapshot-conflicts.ts';

const head = (version: number, digest: number) => ({
  snapshot: {
    version,
    historyDigest: new Uint8Array(32).fill(digest),
    hyperDigest: new Uint8Array(32),
    eventDigest: new Uint8Array(32),
    indexDigest: new Uint8Array(32),
    headerDigest: new Uint8Array(32),
    kind: 0,
    time: 0,
  },
});

it('reports a conflict only for different roots at the same version', () => {
  expect(contradict(head(3, 1), head(3, 2))).toBe(true);
  expect(contradict(head(3, 1), head(3, 1))).toBe(false);
  expect(contradict(head(3, 1), head(4, 2))).toBe(false);
});

it('evicts in insertion order, not version order', () => {
  const recent = new Recent<string>(2);
  for (const version of [5, 1, 5, 3]) recent.set(version, `head ${version}`);
  expect([...recent.keys()]).toEqual([1, 3]);
});
