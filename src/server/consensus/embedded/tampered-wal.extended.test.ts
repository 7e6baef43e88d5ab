// A node whose WAL was modified offline either fails with a hint or repairs itself from its peers.
// It never serves a divergent record.
import {
  append,
  crashNode,
  leaderOf,
  readAll,
  startCluster,
  startNode,
  stopNode,
  toText,
  until,
  type TestNode,
} from '../../../../testutils/fixtures/engine-cluster.ts';
import { createFakeDisk, type FakeDisk } from '../../../../testutils/fakes/fake-disk.ts';
import { seededRandom, type Random } from '../../../../testutils/fixtures/random.ts';
import { QedError } from '../../../core/base/errors.ts';
import { HEADER_BYTES } from '../wal/segment.ts';

const more = { segmentBytes: 3_000, tail: { records: 1_000, bytes: 1e6 } };
const text = (at: number): string => `record ${at} ${'x'.repeat(at % 50)}`;

/** An edit to the segment files, oldest first. Undefined deletes the file. */
type Edit = (files: readonly Uint8Array[], random: Random) => readonly (Uint8Array | undefined)[];

const flipAt =
  (file: number, where: (bytes: Uint8Array, random: Random) => number): Edit =>
  (files, random) =>
    change(file, (bytes) =>
      bytes.with(where(bytes, random), bytes[where(bytes, random)]! ^ (1 << random.below(8))),
    )(files, random);
const change =
  (file: number, how: (bytes: Uint8Array, random: Random) => Uint8Array | undefined): Edit =>
  (files, random) =>
    files.map((bytes, at) => (at === (file + files.length) % files.length ? how(bytes, random) : bytes));

const edits: readonly (readonly [string, Edit])[] = [
  ['nothing', (files) => files],
  ...[0, 1, -1].flatMap((file): [string, Edit][] => [
    [`a bit of the header of file ${file}`, flipAt(file, (_, random) => random.below(HEADER_BYTES))],
    [
      `a bit in the first half of file ${file}`,
      flipAt(file, ({ length }) => HEADER_BYTES + ((length - HEADER_BYTES) >> 2)),
    ],
    [`a bit in the second half of file ${file}`, flipAt(file, ({ length }) => length - (length >> 2))],
    [`the last byte of file ${file}`, flipAt(file, ({ length }) => length - 1)],
    [`a byte near the end of file ${file}`, flipAt(file, ({ length }) => length - 40)],
    [`file ${file} cut in half`, change(file, (bytes) => bytes.slice(0, bytes.length >> 1))],
    [`file ${file} cut by a byte`, change(file, (bytes) => bytes.slice(0, -1))],
    [`file ${file} cut by a group or more`, change(file, (bytes) => bytes.slice(0, -300))],
    [`file ${file} emptied`, change(file, () => new Uint8Array(0))],
    [`file ${file} gone`, change(file, () => undefined)],
    [`file ${file} zeroed`, change(file, (bytes) => new Uint8Array(bytes.length))],
    [
      `rubbish behind file ${file}`,
      change(file, (bytes, random) => Uint8Array.from([...bytes, ...random.bytes(100)])),
    ],
    [
      `zeros behind file ${file}`,
      change(file, (bytes) => Uint8Array.from([...bytes, ...new Uint8Array(600)])),
    ],
    [
      `a part of file ${file} twice`,
      change(file, (bytes) => Uint8Array.from([...bytes.slice(0, 1500), ...bytes.slice(900)])),
    ],
  ]),
  ["two files in each other's place", ([first, second, ...rest]) => [second, first, ...rest]],
  ['one file in place of another', ([first, , ...rest]) => [first, first, ...rest]],
  [
    'the member state',
    (files) => files.map((bytes) => replaceText(bytes, '"voters":[1,2,3]', '"voters":[1,2,9]')),
  ],
  ['a record', (files) => files.map((bytes) => replaceText(bytes, text(77), text(77).replace('77', '78')))],
];

function replaceText(bytes: Uint8Array, from: string, to: string): Uint8Array {
  const copy = Buffer.from(bytes);
  for (let at = copy.indexOf(from); at >= 0; at = copy.indexOf(from, at + 1)) copy.write(to, at);
  return new Uint8Array(copy);
}

async function editDisk(disk: FakeDisk, edit: Edit, random: Random): Promise<FakeDisk> {
  const names = (await disk.list('/raft')).filter((name) => name.endsWith('.wal')).sort();
  const before = names.map((name) => disk.contents(`/raft/${name}`));
  const after = edit(before, random);
  const start = names.flatMap((name, at) => {
    const bytes = after[at];
    return bytes === undefined ? [] : [[`/raft/${name}`, bytes] as const];
  });
  return createFakeDisk({}, new Map(start));
}

describe.each(['stopped', 'killed'] as const)('a node that was %s', (end) => {
  let nodes: TestNode[];
  let node: TestNode;
  let disk: FakeDisk;
  let records: string[] = [];
  let position: number = 0;
  const outcomes: string[] = [];

  /** The files at this point are the input to each edit. */
  async function goDown(): Promise<void> {
    if (end === 'stopped') await stopNode(node);
    else await crashNode(node, seededRandom(1));
    disk = node.disk;
    records = [...node.records];
    position = node.position;
  }

  beforeAll(async () => {
    nodes = await startCluster(['a', 'b', 'c'], more);
    for (let at = 0; at < 120; at++) await append(leaderOf(nodes)!, text(at));
    await until(() => nodes.every((each) => each.records.length === 120));
    node = nodes.find((each) => each !== leaderOf(nodes))!;
    await goDown();
    expect((await disk.list('/raft')).filter((name) => name.endsWith('.wal')).length).toBeGreaterThan(3);
  });
  afterAll(() => Promise.all(nodes.map(stopNode)));

  it.each(edits)('rejects or repairs: %s', async (what, edit) => {
    node.disk = await editDisk(disk, edit, seededRandom(what.length));
    node.records.splice(0, node.records.length, ...records);
    node.position = position;
    try {
      await startNode(node, 'found', more);
    } catch (error) {
      expect(error).toBeInstanceOf(QedError);
      const { code, message, hint } = error as QedError;
      outcomes.push(code);
      expect([what, code]).toEqual([what, 'store-corrupt']);
      expect(message).toContain('/raft');
      expect(hint).toBeDefined();
      return;
    }
    const next = `after ${what}`;
    const other = nodes.find((each) => each !== node)!;
    await append(other, next);
    const failure = (): QedError | undefined => node.engine?.status().failure;
    const isInStep = (): boolean =>
      node.records.at(-1) === next && node.records.length === other.records.length;
    await until(() => isInStep() || failure() !== undefined, 'the node to catch up');
    outcomes.push(failure()?.code ?? 'healed');
    expect(failure()).toBeUndefined();
    expect(node.records).toEqual(other.records);
    // A full replay into an empty database also matches.
    const again = (await readAll(node.engine!)).map(toText);
    expect([...new Set(again)]).toEqual(node.records);
    await goDown();
  });

  it('covered both rejection and repair', () => {
    expect(new Set(outcomes)).toEqual(new Set(['healed', 'store-corrupt']));
  });
});
