import { decodePayloads, encodePayloads, splitIntoBlocks } from './payload-block.ts';

it.each(['plain', '],[', '"],["', ']', ',[', '\\', 'größe'])(
  'decodes rows in any order with the name %s',
  (name) => {
    const versions = [3, 4, 9];
    const rows = versions.map((version, i) => ({
      version,
      payload: new Uint8Array(100 * i).fill(version),
      labels: [name, 'other'].slice(0, i),
      tenant: i === 0 ? name : undefined,
    }));
    expect(versions.toReversed().map(decodePayloads(encodePayloads(rows), versions))).toEqual(
      rows.toReversed(),
    );
  },
);

it('gives a large payload a block of its own', () => {
  const rows = [10, 10, 100_000, 10].map((size, version) => ({
    version,
    payload: new Uint8Array(size),
    labels: [],
    tenant: undefined,
  }));
  expect(splitIntoBlocks(rows).map((block) => block.map(({ version }) => version))).toEqual([
    [0, 1],
    [2],
    [3],
  ]);
});

function versionsInBlocks(count: number, bytes: number, tenants = 1): number[][] {
  const rows = Array.from({ length: count }, (_, version) => ({
    version,
    payload: new Uint8Array(bytes),
    labels: [],
    tenant: `org-${version % tenants}`,
  }));
  return splitIntoBlocks(rows).map((block) => block.map(({ version }) => version));
}

it('groups the payloads of a bundle by tenant, and keeps versions and blocks ascending', () => {
  expect(versionsInBlocks(9, 7_000, 3)).toEqual([[0, 1, 3, 6], [2, 4, 5, 7], [8]]);
  expect(versionsInBlocks(258, 1, 3).at(-1)).toEqual([256, 257]);
});

it.each([
  [100, 77],
  [1_000, 24],
  [4_000, 8],
])('fills a block of payloads of %i bytes with %i of them', (bytes, count) => {
  expect(versionsInBlocks(256, bytes)[0]).toHaveLength(count);
});
