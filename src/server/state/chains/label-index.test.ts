import { hash } from 'node:crypto';
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';
import { runOf, unlinkedHeader } from '../../../../testutils/fixtures/unlinked-headers.ts';
import { ReferenceHyper } from '../../../../testutils/reference/hyper.ts';
import { decodeHex, encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { type Header, type LabelLink } from '../../../core/protocol/header.ts';
import { LabelIndex } from './label-index.ts';

const seed = testSeed();

/** Links a header by the definition: `chains` lists the versions of each key. */
function linkByList(chains: Map<string, number[]>, header: Header, kind: number, version: number): Header {
  function link({ labelDigest }: Pick<LabelLink, 'labelDigest'>): LabelLink {
    const key = hash(
      'sha256',
      Buffer.concat([Buffer.from('qed index v2\0'), Buffer.of(kind), header.tenantId, labelDigest]),
    );
    const before = chains.get(key) ?? [];
    chains.set(key, [...before, version]);
    return { labelDigest, position: before.length, previous: before.at(-1) ?? 0 };
  }
  return {
    ...header,
    link: link({ labelDigest: new Uint8Array(16) }),
    given: header.given.map(link),
    derived: header.derived.map(link),
  };
}

it(`assigns and accepts the links, roots and seek rows of the definition, seed ${seed}`, () => {
  const random = seededRandom(seed);
  const writer = new LabelIndex(nativeHash);
  const auditor = new LabelIndex(nativeHash);
  const chains = new Map<string, number[]>();
  const seeks: string[] = [];
  for (const count of [1, 1, 2, 30, 5, 30, 100, 1, 600, 20]) {
    const first = writer.tree.version;
    const kind = random.pick([0, 0, 0, 5]);
    const headers = Array.from({ length: count }, () => {
      const labels = [1, 2 + random.below(5), 10 + random.below(50), 100 + random.below(1e6)].filter(() =>
        random.chance(0.8),
      );
      return unlinkedHeader(random.below(3), labels.splice(random.below(4)), labels);
    });
    const run = runOf(headers, kind);
    const linked = writer.assign(run, first);
    const expected = runOf(
      headers.map((header, i) => linkByList(chains, header, kind, first + i)),
      kind,
    );
    expect(encodeHex(run.bytes)).toBe(encodeHex(expected.bytes));
    expect(auditor.check(expected, first)).toEqual(linked);
    const reference = new ReferenceHyper();
    for (const [key, versions] of chains) reference.add(key, versions.at(-1)!);
    expect(encodeHex(linked.indexDigest)).toBe(reference.root());
    seeks.push(
      ...linked.seeks.map(({ key, position, version }) => `${encodeHex(key)} ${position} ${version}`),
    );
    writer.commit();
    auditor.commit();
  }
  const rows = [...chains].flatMap(([key, versions]) =>
    versions.flatMap((version, i) => (versions.length > 1 && i % 64 === 0 ? [`${key} ${i} ${version}`] : [])),
  );
  expect(rows.length).toBeGreaterThan(5);
  expect(seeks.toSorted()).toEqual(rows.toSorted());
  for (const [key, versions] of chains)
    expect(writer.tree.latest(decodeHex(key)!)).toEqual({ version: versions.at(-1), count: versions.length });
  expect(writer.tree.latest(random.bytes(32))).toBeUndefined();
});

it('rejects a change to any byte of any link, and stages nothing', () => {
  const index = new LabelIndex(nativeHash);
  const header = unlinkedHeader(1, [1], [2]);
  index.assign(runOf([header, unlinkedHeader(1, [])]), 0);
  index.commit();
  const run = runOf([header, header]);
  const honest = index.assign(run, 2);
  index.discard();
  for (const [i, end] of run.ends.entries()) {
    for (const link of [end - 16, end - 49, end - 82]) {
      for (let at = link; at < link + 16; at++) {
        const bytes = Uint8Array.from(run.bytes);
        bytes[at]! ^= 1;
        expect(index.check({ ...run, bytes }, 2)).toMatchObject({ mismatch: { version: 2 + i } });
      }
    }
  }
  expect(index.check(runOf([header]), 2)).toMatchObject({
    mismatch: { expected: { position: 2, previous: 1 }, found: { position: 0, previous: 0 } },
  });
  expect(index.check(run, 2)).toEqual(honest);
});

it('hashes each distinct key once per batch', () => {
  let hashed = 0;
  const index = new LabelIndex({
    digest: nativeHash.digest,
    blocks: nativeHash.blocks,
    digestTo(data, out, at) {
      hashed += 1;
      nativeHash.digestTo(data, out, at);
    },
  });
  index.assign(runOf(Array.from({ length: 500 }, (_, i) => unlinkedHeader(0, [1, 2 + (i % 10)]))), 0);
  expect(hashed).toBe(12);
});

it('rejects zero and duplicate labels, wrong lengths and gaps between batches', () => {
  const index = new LabelIndex(nativeHash);
  const run = runOf([unlinkedHeader(0, [1])]);
  expect(() => index.assign(runOf([unlinkedHeader(0, [0])]), 0)).toThrow('zero or duplicate');
  expect(() => index.assign(runOf([unlinkedHeader(0, [1], [1])]), 0)).toThrow('zero or duplicate');
  expect(() => index.assign({ ...run, ends: [100] }, 0)).toThrow('wrong length');
  expect(() => index.assign(run, 1)).toThrow('is at version 0');
  expect(index.isStaged).toBe(false);
});
