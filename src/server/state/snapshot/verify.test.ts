// Installs forged state snapshots. Each must be called invalid, and leave the target empty.
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import {
  forgePart,
  replaceRow,
  type Forgery,
  type Row,
} from '../../../../testutils/adversarial/forgeries/forged-snapshot.ts';
import { withTime } from '../../../../testutils/adversarial/forgeries/forged-log.ts';
import { applyRecord, payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import {
  append,
  erasureRequest,
  retentionRequest,
  saltedRequest,
  secretRequest,
  START,
} from '../../../../testutils/fixtures/test-state.ts';
import { ByteWriter } from '../../../core/base/bytes.ts';
import {
  concat,
  concatAll,
  decodeUtf8,
  encodeU64,
  encodeUtf8,
  equalBytes,
} from '../../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { TABLES } from '../../administration/tables.ts';
import { decodeHeader, encodeHeader } from '../../../core/protocol/header.ts';
import { indexKey } from '../../../core/protocol/labels.ts';
import { memoryDisk, openMemoryStore } from '../../storage/memory.ts';
import {
  memorySource,
  readBlock,
  readDescriptor,
  readObject,
  writeDescriptor,
  type ObjectSource,
  type VersionRange,
} from '../../storage/sealed/object.ts';
import { keyOf, ROW } from '../../storage/segments/layout.ts';
import { filesOf } from '../../storage/segments/sealed-files.ts';
import { storeFiles } from '../../storage/segments/store-files.ts';
import { put } from '../../storage/store.ts';
import { appendEntries, emptyHistory } from '../../../core/trees/history/append.ts';
import { ENTRY_HEADER_AT } from '../../../core/trees/history/entry.ts';
import { encodeState, readState, seekKey, STATE_KEY } from '../balloon-rows.ts';
import { onDisk } from '../hyper-disk/open-index.suite.ts';
import { openStateMachine } from '../open-state-machine.ts';
import { versionsFrom } from '../payloads.ts';
import { type StateMachine } from '../state-machine.ts';
import { DIVERGED_KEY, IMPORTING_KEY } from '../state-rows.ts';
import { exportSnapshot } from './export.ts';
import { FRAME, snapshotReader, type Frame } from './format.ts';
import { completeSnapshot, prepareTarget, unpackSnapshot, type SnapshotTarget } from './install.ts';
import { derivedKindOf } from './rows.ts';
import { encodeBundle, encodeEntriesObject, lostBundle } from '../../storage/sealed/entries-object.ts';
import { type Gaps } from '../../storage/sealed/gaps.ts';

const SEGMENT = 512;

function targetAt(treesPath: string): SnapshotTarget {
  const store = openMemoryStore(memoryDisk());
  const files = { treesPath, openHyper: onDisk(treesPath), openFiles: () => storeFiles(store) };
  return { ...files, store, hash, tables: TABLES, segmentLength: SEGMENT };
}

const OWNER = new Uint8Array(16).fill(1);
const BATCHES = 10;
const claimRequest = saltedRequest('gateway-claim', {
  follows: null,
  offset: 0,
  owner: '01'.repeat(16),
  range: 7,
});

async function fill(state: StateMachine): Promise<void> {
  function events(count: number, offset?: number) {
    const versions = versionsFrom(state.balloon.size, count);
    const labels = versions.map((version) => [`user:${version % 3}`]);
    const gateway =
      offset === undefined
        ? {}
        : { gateway: { range: 7, owner: OWNER, offset, saltKey: new Uint8Array(32) } };
    return append(
      state,
      payloadRequest(
        versions.map((version) => `event ${version}`),
        { labels, ...gateway },
      ),
    );
  }
  await append(state, secretRequest);
  await append(state, claimRequest);
  await events(500);
  // This batch continues after the sealed segment.
  await events(20, 0);
  await events(10, 20);
  await append(state, erasureRequest(5, 6));
  await append(state, erasureRequest(6, 7));
  await events(260);
  await append(state, retentionRequest({ hold: true }, 'acme'));
  await events(1);
}

interface StoredEvent {
  entry: Uint8Array;
  header: Uint8Array;
}

let source: {
  events: readonly StoredEvent[];
  part: Uint8Array;
  objects: ObjectSource[];
  withGap: ObjectSource[];
  chainKey: Uint8Array;
  eventKey: Uint8Array;
};

beforeAll(() =>
  withTempDir(async (path) => {
    const state = await openStateMachine(targetAt(path));
    await fill(state);
    let part = new Uint8Array(0);
    for await (const { bytes } of exportSnapshot(state, 2 ** 20)) part = bytes.slice();
    const objects = await Promise.all(
      filesOf(state.sealed.at(0)!).map(async (file) =>
        memorySource(file.name, await readObject(state.sealed.codec, file)),
      ),
    );
    const { tenantId, given } = decodeHeader(state.entries.header(3))!;
    const chainKey = indexKey(hash, { kind: 0, tenantId, labelDigest: given[0]!.labelDigest });
    const index = await state.sealed.entriesIndex(0);
    const intact = encodeBundle(state.sealed.codec, await readBlock(objects[0]!, index.bundle(256)));
    const entries = encodeEntriesObject(state.sealed.codec, [lostBundle(index.summary(0), index), intact]);
    source = {
      events: versionsFrom(0, state.balloon.size).map((version) => ({
        entry: state.entries.entries(version, version + 1).slice(),
        header: state.entries.header(version).slice(),
      })),
      part,
      objects,
      withGap: [memorySource('entries', entries)],
      chainKey,
      eventKey: state.entries.eventDigest(3).slice(),
    };
    await state.close();
  }),
);

/** Passes the installed state to `check`. `from: Infinity` leaves the segment evicted. */
function install(
  forge: Forgery,
  from = 0,
  check = (_state: StateMachine): unknown => undefined,
  lost?: Gaps,
) {
  return withTempDir(async (path) => {
    const objects = lost ? source.withGap : source.objects;
    const segments = () => Promise.resolve(objects);
    const read = (name: string, offset: number, length: number) =>
      objects.find((object) => object.name === name)!.read(offset, length);
    const entries = () => Promise.resolve({ name: objects[0]!.name, lost: lost ?? [] });
    const remote = { objects: segments, entries, read, concurrency: 1, invalidate: () => undefined };
    const target = { ...targetAt(join(path, 'trees')), remote };
    try {
      await unpackSnapshot(target, ReadableStream.from([forgePart(source.part, forge)]));
      expect(await completeSnapshot(target, { sources: [segments], from, lost })).toEqual(lost ?? []);
    } catch (error) {
      expect(await prepareTarget(target)).toBe('empty');
      throw error;
    }
    const state = await openStateMachine(target);
    try {
      check(state);
    } finally {
      await state.close();
    }
  });
}

const flipped = (bytes: Uint8Array, at = bytes.length - 1) =>
  bytes.map((byte, i) => (i === at ? byte ^ 1 : byte));
const addRow =
  (...row: Row): Forgery =>
  (frames) => [[FRAME.row, ...row], ...frames];
const keyAt = (prefix: string, version: number) => prefix + String.fromCharCode(...encodeU64(version));
const INVALID = 'the state snapshot is invalid';

it.each([0, Infinity])('accepts an honest snapshot, with local segments from version %d', (from) =>
  install(
    (frames) => frames,
    from,
    (state) => expect([5, 6, 7].map(state.payloads.erasedBy)).toEqual([532, 532, 533]),
  ),
);

describe.each([
  ['a leaf tile', 'h\0'],
  ['an upper tile', 'h\x01'],
  ['a seek row', 's'],
  ['a system event', 'y'],
  ['an erasure', `y${String.fromCharCode(...encodeU64(533))}`],
  ["the mark of a tenant's legal hold", 'Y'],
  ['a gateway range', 'bg\0'],
  ['a gateway run', 'bg\x01'],
  ['an erased version', 'S\x06'],
  ['the state row', 'bs'],
])('%s', (_, prefix) => {
  it.each<[string, (row: Row) => Row[]]>([
    ['removed', () => []],
    ['changed', ([key, value]) => [[key, value.length > 0 ? flipped(value) : Uint8Array.of(1)]]],
    [
      'given a value of another length',
      ([key, value]) => [[key, value.length > 0 ? value.subarray(0, 1) : key]],
    ],
    ['moved to a shorter key', ([key, value]) => [[key.subarray(0, -1), value]]],
    ['repeated under another key', (row) => [row, [concat(row[0], Uint8Array.of(0)), row[1]]]],
  ])('is rejected if it is %s', (_, replace) =>
    expect(install(replaceRow(prefix, replace))).rejects.toThrow(INVALID),
  );
});

it('rejects the erasure of a version that no logged erasure names', () =>
  expect(install(addRow(keyOf(ROW.erased, 9), encodeU64(532)))).rejects.toThrow('surplus erased version'));

it('rejects an erasure that is attributed to an earlier one', () =>
  expect(install(replaceRow('S\x06', ([key]) => [[key, encodeU64(532)]]))).rejects.toThrow(
    'surplus erased version',
  ));

it('rejects a system event of another tenant', () =>
  expect(install(replaceRow('y', ([key, value]) => [[key, flipped(value, 9)]]))).rejects.toThrow(INVALID));

it.each(['ba', 'bd', 'bf', 'bi', 'bl', 'bn', 'bp', 'bq', 'S\x07', 'S\x08', 'z', ''])(
  'rejects a row with the key %j',
  (key) => expect(install(addRow(encodeUtf8(key), encodeU64(1)))).rejects.toThrow('a row of an unknown kind'),
);

it('ignores the cluster version and the index of the last record', () => {
  const renumber = replaceRow('bs', ([key, value]) => [
    [key, encodeState({ ...readState({ get: () => value }), appliedIndex: 2 ** 50 })],
  ]);
  return install(
    (frames) => addRow(encodeUtf8('bv'), encodeU64(999))(renumber(frames)),
    0,
    (state) => expect([state.position, state.clusterVersion < 999]).toEqual([BATCHES, true]),
  );
});

it('rejects a false descriptor of an evicted segment', () => {
  const forge: Forgery = (frames) =>
    frames.map(([type, key, value]) => {
      if (type !== FRAME.segments) return [type, key, value];
      const descriptor = { ...readDescriptor(snapshotReader(value)), time: 1 };
      return [type, key, writeDescriptor(new ByteWriter(), descriptor).finish()];
    });
  return expect(install(forge, Infinity)).rejects.toThrow('misdescribes the segment');
});

it('rejects another storage version, and another size than the manifest declares', () =>
  withTempDir(async (path) => {
    const target = targetAt(path);
    const unpack = (part: Uint8Array, size: number) =>
      unpackSnapshot(target, ReadableStream.from([part]), size);
    await expect(unpack(flipped(source.part, 0), 796)).rejects.toThrow('it has another storage version');
    await expect(unpack(source.part, 797)).rejects.toThrow(
      `${INVALID}: it has 796 entries, but the manifest declares 797`,
    );
    await unpack(source.part, 796);
  }));

it('names a segment that its source lacks, and can continue from another', () =>
  withTempDir(async (path) => {
    const target = targetAt(path);
    const completeFrom = (objects: readonly ObjectSource[]) =>
      completeSnapshot(target, { sources: [() => Promise.resolve(objects)], from: 0 });
    await unpackSnapshot(target, ReadableStream.from([source.part]));
    await expect(completeFrom([])).rejects.toMatchObject({
      code: 'not-found',
      message: 'cannot download the segment at version 0: the source lacks it',
    });
    expect(await completeFrom(source.objects)).toEqual([]);
  }));

it.each([
  ['is catching up', IMPORTING_KEY],
  ['has diverged', DIVERGED_KEY],
])('takes no snapshot of a node that %s', (_, mark) =>
  withTempDir(async (path) => {
    const target = targetAt(path);
    const state = await openStateMachine(target);
    try {
      await append(state, secretRequest);
      await target.store.write([put(mark, Uint8Array.of(1))]);
      await expect(exportSnapshot(state, 2 ** 20).next()).rejects.toMatchObject({
        code: 'busy',
        message: 'cannot take a state snapshot: this node is catching up or has diverged',
      });
    } finally {
      await state.close();
    }
  }),
);

describe('with a gap', () => {
  const GAP = [{ first: 0, end: 256 }];

  it.each([0, Infinity])('accepts an honest snapshot, with local segments from version %d', (from) =>
    install((frames) => frames, from, undefined, GAP),
  );

  it('rejects a later seek row that is redirected into it, where rows are not counted', () => {
    const redirect = editFrames(FRAME.row, ([type, key, value]) => {
      const isLater = derivedKindOf(key) === 'seek row' && snapshotReader(value).u64() >= SEGMENT;
      return [[type, key, isLater ? encodeU64(9) : value]];
    });
    return expect(install(redirect, 0, undefined, GAP)).rejects.toThrow(
      /the seek row .* does not match the log/,
    );
  });

  it('rejects a gap that nothing lists', () =>
    withTempDir(async (path) => {
      const target = targetAt(path);
      await unpackSnapshot(target, ReadableStream.from([source.part]));
      const sources = [() => Promise.resolve(source.withGap)];
      await expect(completeSnapshot(target, { sources, from: 0 })).rejects.toThrow('only a placeholder');
    }));

  it.each<[string, Forgery]>([
    ['a later erasure', replaceRow(keyAt('y', 533), () => [])],
    ['the mark of a later hold', replaceRow(keyAt('Y', 794), () => [])],
    ['the mark of a lost system event', replaceRow(keyAt('Y', 0), () => [])],
    [
      'the time of a lost system event',
      replaceRow(keyAt('y', 0), ([key, value]) => [[key, flipped(value, 2)]]),
    ],
    ['a tile', replaceRow('h\x01', ([key, value]) => [[key, flipped(value, 0)]])],
    ['a seek row', addRow(seekKey(new Uint8Array(32), 64), encodeU64(300))],
    ['an erased version after it', addRow(keyOf(ROW.erased, 300), encodeU64(532))],
    ['an erased version within it', addRow(keyOf(ROW.erased, 9), encodeU64(532))],
  ])('still verifies %s', (_, forge) => expect(install(forge, 0, undefined, GAP)).rejects.toThrow(INVALID));
});

/** Edits the pieces of a tree image (image.ts), and corrects their checksums. */
function editImage(name: string, edit: (piece: Buffer) => void): Forgery {
  return (frames) => {
    const [, , value] = frames.find(([type, key]) => type === FRAME.treeFile && decodeUtf8(key) === name)!;
    const image = Buffer.from(value.buffer, value.byteOffset, value.length);
    for (let at = image.indexOf('\n') + 1; at < image.length; at += 8 + image.readUInt32BE(at)) {
      const piece = image.subarray(at + 8, at + 8 + image.readUInt32BE(at));
      edit(piece);
      image.writeUInt32BE(crc32(piece), at + 4);
    }
    return frames;
  };
}

/** Changes the byte at this distance from a key. A leaf is u64 version ‖ key ‖ u64 count. */
const editLeaf = (name: string, keyOfLeaf: () => Uint8Array, offset: number): Forgery =>
  editImage(name, (piece) => {
    for (let at = piece.indexOf(keyOfLeaf()); at >= 0; at = piece.indexOf(keyOfLeaf(), at + 1))
      piece[at + offset]! ^= 1;
  });

it.each([
  ['count', 39],
  ['head', -1],
])('rejects a false %s of a chain, which would make the node sign a false link', (_, offset) =>
  expect(install(editLeaf('index/image', () => source.chainKey, offset))).rejects.toThrow(
    /the label index does not match|a hash is wrong/,
  ),
);

it('rejects a false version in the hyper tree, which would make the node sign a false root', () =>
  expect(install(editLeaf('image', () => source.eventKey, -1))).rejects.toThrow('a hash is wrong'));

it.each([
  ['free list', /"free":-1/, '"free": 0'],
  ['number of leaves', /"size":\d/, '"size":9'],
])('rejects a tree image with a false %s', (_, pattern, replacement) => {
  const forge = editImage(
    'image',
    (piece) => void piece.write(piece.toString('latin1').replace(pattern, replacement), 'latin1'),
  );
  return expect(install(forge)).rejects.toThrow('a tree is corrupt');
});

const editFrames =
  (type: number, edit: (frame: Frame) => readonly Frame[]): Forgery =>
  (frames) =>
    frames.flatMap((frame) => (frame[0] === type ? edit(frame) : [frame]));

const segmentOf = (range: VersionRange): Forgery =>
  editFrames(FRAME.segments, ([type, key, value]) => {
    const descriptor = { ...readDescriptor(snapshotReader(value)), ...range };
    return [[type, key, writeDescriptor(new ByteWriter(), descriptor).finish()]];
  });

// After another error, a joining node could retry the snapshot for ever, and an audit would crash.
it.each<[string, Forgery, string]>([
  [
    'entries without headers',
    editFrames(FRAME.entries, ([type, key]) => [[type, key, new Uint8Array(0)]]),
    'its entries and headers differ in number',
  ],
  ['a repeated segment', editFrames(FRAME.segments, (frame) => [frame, frame]), 'its segments'],
  [
    'a segment after the unsealed entries',
    (frames) => frames.toSorted(([a], [b]) => Number(b === FRAME.entries) - Number(a === FRAME.entries)),
    'its segments',
  ],
  ['no segment at version 0', segmentOf({ first: 256, end: 512 }), 'its segments'],
  ['a segment of an impossible length', segmentOf({ first: 0, end: 300 }), 'its segments'],
  [
    'trees that are ahead of its entries',
    editFrames(FRAME.end, ([type, key]) => [[type, key, encodeU64(797)]]),
    'its last frame is malformed',
  ],
  ['no last frame', editFrames(FRAME.end, () => []), 'it is truncated'],
  [
    'a truncated last frame',
    editFrames(FRAME.end, ([type, key, value]) => [[type, key, value.subarray(1)]]),
    'its last frame is malformed',
  ],
  [
    'a frame of an unknown type',
    editFrames(FRAME.end, ([, key, value]) => [[9, key, value]]),
    'it contains a frame of type 9',
  ],
  [
    'a file outside its directory',
    editFrames(FRAME.treeFile, ([type, , value]) => [[type, encodeUtf8('../image'), value]]),
    'it contains an unknown file',
  ],
  [
    'an erased version beyond its end',
    addRow(keyOf(ROW.erased, 2 ** 40), encodeU64(532)),
    'it has a surplus erased version',
  ],
])('rejects a snapshot with %s', (_, forge, reason) =>
  expect(install(forge)).rejects.toThrow(`${INVALID}: ${reason}`),
);

describe('with a rewritten event, and the tiles and history digest that follow from it', () => {
  type Edit = (event: StoredEvent) => Partial<StoredEvent>;

  /** The version must be unsealed. */
  const rewrite =
    (version: number, edit: Edit): Forgery =>
    (frames) => {
      const event = { ...source.events[version]!, ...edit(source.events[version]!) };
      event.entry = event.entry.slice();
      event.entry.set(hash.digest(event.header), ENTRY_HEADER_AT);
      const events = source.events.with(version, event);
      const entries = events.map(({ entry }) => entry);
      const { history, writes } = appendEntries(hash, emptyHistory(hash), concatAll(entries));
      const headers = events.slice(SEGMENT).reduce((out, { header }) => out.sized(header), new ByteWriter());
      const unsealed: Frame = [FRAME.entries, concatAll(entries.slice(SEGMENT)), headers.finish()];
      return frames.flatMap(([type, key, value]): Frame[] => {
        if (type === FRAME.entries) return [];
        if (equalBytes(key, STATE_KEY))
          return [unsealed, [type, key, encodeState({ ...history, appliedIndex: BATCHES })]];
        const tile = writes.findLast((write) => equalBytes(write.key, key));
        return [[type, key, tile?.type === 'put' ? tile.value : value]];
      });
    };
  const truncateHeader: Edit = ({ header }) => ({ header: header.subarray(0, -1) });

  it('accepts one that breaks no rule, which only a checkpoint can expose', () =>
    install(rewrite(534, ({ entry }) => ({ entry: withTime(entry, 2 ** 41) }))));

  it.each<[string, number, Edit, string]>([
    [
      'an invalid time',
      534,
      ({ entry }) => ({ entry: withTime(entry, new Uint8Array(8).fill(255)) }),
      'entry 534 is malformed',
    ],
    [
      'the digest of another system event',
      533,
      ({ entry }) => ({ entry: flipped(entry, 0) }),
      'the system event at version 533 is missing or modified',
    ],
    ['a truncated header', 600, truncateHeader, 'header 600 is malformed'],
    [
      'no link to the chain whose head it is',
      795,
      ({ header }) => ({ header: encodeHeader({ ...decodeHeader(header)!, given: [] }) }),
      'the label index has a chain head that the log does not contain',
    ],
  ])('rejects one with %s', (_, version, edit, reason) =>
    expect(install(rewrite(version, edit))).rejects.toThrow(`${INVALID}: ${reason}`),
  );

  it('rejects one whose link contradicts the length of its chain', () => {
    const restart: Edit = ({ header }) => ({
      header: encodeHeader({ ...decodeHeader(header)!, link: { position: 2, previous: 793 } }),
    });
    return expect(install(rewrite(795, restart))).rejects.toThrow(
      `${INVALID}: the label index does not match the links of version 795`,
    );
  });

  it('rejects a system event that matches its entry, but breaks a rule', () => {
    const payload = encodeUtf8('{}');
    const { length } = erasureRequest(6, 7).events![0]!;
    const inRow = replaceRow(keyAt('y', 533), ([key, value]) => [
      [key, concat(value.subarray(0, -length), payload)],
    ]);
    const inEntry = rewrite(533, ({ entry }) => ({
      entry: concat(hash.digest(payload), entry.subarray(32)),
    }));
    return expect(install((frames) => inRow(inEntry(frames)))).rejects.toThrow(
      /snapshot is invalid: .*version 533.* malformed/,
    );
  });

  it('rejects a truncated header from which the label index must be rebuilt', async () => {
    const withoutTrees = editFrames(FRAME.treeFile, () => []);
    await install(withoutTrees);
    await expect(install((frames) => withoutTrees(rewrite(600, truncateHeader)(frames)))).rejects.toThrow(
      /snapshot is invalid.*header 600 is malformed/,
    );
  });
});

it('accepts a batch in which the events of a gateway follow those of another writer', () =>
  withTempDir(async (path) => {
    const state = await openStateMachine(targetAt(join(path, 'source')));
    const target = targetAt(join(path, 'target'));
    try {
      await append(state, claimRequest);
      const gateway = { range: 7, owner: OWNER, offset: 0, saltKey: new Uint8Array(32) };
      const requests = [payloadRequest(['direct']), payloadRequest(['queued'], { gateway })];
      await applyRecord(state, 2, { time: START, requests });
      expect(state.balloon.size).toBe(3);
      for await (const { bytes } of exportSnapshot(state, 2 ** 20))
        await unpackSnapshot(target, ReadableStream.from([bytes]));
    } finally {
      await state.close();
    }
    expect(await completeSnapshot(target, { sources: [], from: 0 })).toEqual([]);
  }));
