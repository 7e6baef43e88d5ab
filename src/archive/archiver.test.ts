import { seededRandom, testSeed } from '../../testutils/fixtures/random.ts';
import { signedLog, witness, type SignedLog } from '../../testutils/fixtures/signed-log.ts';
import { filesOfLog, memoryFiles, type MemoryFilesOptions } from '../../testutils/fakes/memory-files.ts';
import { openCheckpoint } from '../crypto/checkpoint.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { encodeUtf8, equalBytes, encodeHex } from '../crypto/encoding.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { addSignatures } from '../crypto/note.ts';
import { QedError } from '../base/errors.ts';
import { createArchiver, type Archiver } from './archiver.ts';
import { chunkPath, decodeChunk, encodeChunk, HEADERS, PAYLOADS } from './chunks.ts';
import { verifyTiles } from '../replay/verify-tiles.ts';
import { type Files, type WritableFiles } from '../storage/archive-files.ts';
import { openTree } from '../replay/tile-reader.ts';
import { type PayloadItem } from '../replay/log-source.ts';
import { archivedPayloads, itemOf } from '../../testutils/fixtures/archived-payloads.ts';
import { readersOf, salt } from '../../testutils/fixtures/replay-inputs.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { systemRequest } from '../state/request.ts';
import { erasureEvent } from '../protocol/system-events/erasure.ts';

const seed = testSeed();
const random = seededRandom(seed);

const batches = (sizes: readonly number[]): Uint8Array[][] =>
  sizes.map((size) => Array.from({ length: size }, () => random.bytes(32)));
/** Sizes around tile boundaries. */
const sizes = [1, 2, 252, 1, 1, 255, 300, 1_236, 1, 700];
const log = signedLog(batches(sizes));
const small = signedLog(batches([3, 250, 5, 300, 1, 256, 17]));

const texts = Array.from({ length: 832 }, (_, at) => `event ${at}`);
const events = texts.map(itemOf);
const erased = [3, 301, 560];
const keeping = signedLog([
  ...[0, 3, 253, 258, 558, 559, 815].map((from, i, all) => payloadRequest(texts.slice(from, all[i + 1]))),
  systemRequest(hash, erasureEvent, {
    salt,
    reason: 'test',
    ranges: erased.map((one) => [one, one] as const),
  }),
]);

function serving(items: readonly PayloadItem[], published = 7): Files {
  const payloads = {
    items: (from: number, to: number) => Promise.resolve([...items, undefined].slice(from, to)),
  };
  return filesOfLog(keeping, published, { ...readersOf(() => keeping), payloads });
}

const digestsOf = (content: ReadonlyMap<string, Uint8Array>) =>
  new Map([...content].map(([path, bytes]) => [path, encodeHex(hash.digest(bytes))]));
const eventsIn = (files: Files) => archivedPayloads(files, 832);

/** The large log only tests tile boundaries. */
function archiver(of: SignedLog, files: WritableFiles, published = of.snapshots.length): Archiver {
  return createArchiver({
    source: filesOfLog(of, published),
    files,
    log: of.trust.log,
    hash,
    scope: of === log ? 'public' : 'payloads',
  });
}

/** Verifies that the archive is complete and resolves with its size. */
async function sizeOfWhole(files: Files, of: SignedLog): Promise<number> {
  const note = await files.get('checkpoint');
  if (!note) return 0;
  const checkpoint = openCheckpoint(note.bytes, of.trust.log, nativeVerify);
  const tree = await openTree({ files, hash, checkpoint });
  let events = 0;
  for await (const { entries } of verifyTiles(tree)) events += entries.length;
  expect(events).toBe(checkpoint.size);
  return events;
}

async function codeOf(work: Promise<unknown>): Promise<string> {
  return work.then(
    () => 'done',
    (error: unknown) => (error instanceof QedError ? error.code : Promise.reject(error as Error)),
  );
}

describe(`an archiver, seed ${seed}`, () => {
  it('writes what the log serves, in steps of any size', async () => {
    const files = memoryFiles();
    for (let published = 1; published <= log.snapshots.length; published += 1 + random.below(3)) {
      const size = log.snapshots[published - 1]!.version + 1;
      expect(await archiver(log, files, published).advance()).toMatchObject({ size });
      expect(await sizeOfWhole(files, log)).toBe(size);
    }
    const source = filesOfLog(log);
    for (const [path, bytes] of files.content) {
      if (path.startsWith('tile/')) expect(equalBytes(bytes, (await source.get(path))!.bytes)).toBe(true);
    }
  });

  it('never publishes a checkpoint before its files, at any crash point', async () => {
    const before = memoryFiles();
    await archiver(small, before, 2).advance();
    for (const kind of ['lost', 'done'] as const) {
      for (let dies = 0, isDone = false; !isDone; dies += 1) {
        const content = new Map(before.content);
        let puts = 0;
        const options: MemoryFilesOptions = {
          content,
          onPut: () => (puts++ === dies ? kind : undefined),
        };
        isDone = (await codeOf(archiver(small, memoryFiles(options), 3).advance())) === 'done';
        expect(await sizeOfWhole(memoryFiles({ content }), small)).toBeGreaterThanOrEqual(253);
        await archiver(small, memoryFiles({ content }), 3).advance();
        expect(await sizeOfWhole(memoryFiles({ content }), small)).toBe(258);
      }
    }
  });

  it('resumes an interrupted initial sync from the last step', async () => {
    const { content } = memoryFiles();
    const steps = {
      source: filesOfLog(small),
      log: small.trust.log,
      hash,
      stepEvents: 200,
      checkpointAt: (version: number) => {
        const end = small.snapshots.find((snapshot) => snapshot.version >= version)!.version;
        return Promise.resolve(small.signedSnapshot(end).checkpoint);
      },
    };
    const puts: string[] = [];
    const onPut = (path: string): 'lost' | undefined => {
      puts.push(path);
      return path === 'tile/entries/002' ? 'lost' : undefined;
    };
    const first = createArchiver({ ...steps, files: memoryFiles({ content, onPut }) });
    expect(await codeOf(first.advance())).toBe('store-failed');
    expect(puts.filter((path) => path === 'checkpoint')).toHaveLength(2);
    expect(await sizeOfWhole(memoryFiles({ content }), small)).toBe(558);
    puts.length = 0;
    const files = memoryFiles({ content, onPut: (path) => void puts.push(path) });
    expect(await createArchiver({ ...steps, files }).advance()).toMatchObject({ from: 558, size: 832 });
    expect(puts).not.toContain('tile/entries/001');
    expect(await sizeOfWhole(memoryFiles({ content }), small)).toBe(832);
  });

  it('refreshes the cosignatures of an idle log', async () => {
    const files = memoryFiles();
    await archiver(small, files).advance();
    const { checkpoint } = small.signedSnapshot(831);
    const cosigned = (time: number): string =>
      addSignatures(checkpoint, witness(5).cosign(openCheckpoint(checkpoint, small.trust.log), time));
    let published = cosigned(1_000);
    const source: Files = {
      ...filesOfLog(small),
      get: async (path) =>
        path === 'checkpoint' ? { bytes: encodeUtf8(published), tag: '' } : await filesOfLog(small).get(path),
    };
    const one = createArchiver({ source, files, log: small.trust.log, hash });
    const observed = (): string => new TextDecoder().decode(files.content.get('checkpoint'));
    for (const { time, shows } of [
      { time: 1_000, shows: 1_000 },
      { time: 1_030, shows: 1_000 },
      { time: 1_060, shows: 1_060 },
      { time: 900, shows: 1_060 },
    ]) {
      published = cosigned(time);
      expect(await one.advance()).toMatchObject({ from: 832, size: 832, note: cosigned(shows) });
      expect(observed()).toBe(cosigned(shows));
    }
  });

  it('is safe with a concurrent archiver', async () => {
    for (let round = 0; round < 2; round += 1) {
      const { content } = memoryFiles();
      let observed = 0;
      const options: MemoryFilesOptions = {
        content,
        async onPut(path) {
          for (let turns = random.below(20); turns > 0; turns -= 1) await Promise.resolve();
          if (path !== 'checkpoint') return undefined;
          const size = await sizeOfWhole(memoryFiles({ content }), small);
          expect(size).toBeGreaterThanOrEqual(observed);
          observed = size;
          return undefined;
        },
      };
      const run = async (): Promise<void> => {
        const files = memoryFiles(options);
        for (let published = 1; published <= 7; published += 1 + random.below(3))
          await archiver(small, files, published).advance();
        await archiver(small, files).advance();
      };
      await Promise.all([run(), run(), run()]);
      expect(await sizeOfWhole(memoryFiles({ content }), small)).toBe(832);
    }
  });

  it('names each corrupt or missing file', async () => {
    const files = memoryFiles();
    await archiver(log, files).advance();
    const paths = [...files.content.keys()].filter((path) => path.startsWith('tile/'));
    const edge = paths.filter((path) => path.includes('.p/') || path.startsWith('tile/1'));
    const others = Array.from({ length: 2 }, () => random.pick(paths));
    for (const path of [...edge, ...others]) {
      const bytes = files.content.get(path)!;
      const changed = bytes.slice();
      changed[random.below(bytes.length)]! ^= 1 << random.below(8);
      files.content.set(path, changed);
      await expect(sizeOfWhole(files, log)).rejects.toThrow(`${path} of memory is corrupt`);
      files.content.delete(path);
      await expect(sizeOfWhole(files, log)).rejects.toThrow(`${path} of memory is missing`);
      files.content.set(path, bytes);
    }
    expect(await sizeOfWhole(files, log)).toBe(log.balloon.size);
  });

  it('adds private files to a public archive, at any crash point', async () => {
    const options = { source: serving(events, 4), log: keeping.trust.log, hash };
    const before = memoryFiles();
    await createArchiver({
      ...options,
      source: serving(events, 3),
      files: before,
      scope: 'public',
    }).advance();
    for (let dies = 0, isDone = false; !isDone; dies += 1) {
      const content = new Map(before.content);
      let puts = 0;
      const files = memoryFiles({ content, onPut: () => (puts++ === dies ? 'lost' : undefined) });
      isDone = (await codeOf(createArchiver({ ...options, files }).advance())) === 'done';
      const after = memoryFiles({ content });
      await createArchiver({ ...options, files: after }).advance();
      expect(await archivedPayloads(after, 558)).toEqual(events.slice(0, 558));
    }
    const files = memoryFiles();
    await createArchiver({ ...options, files, source: serving(events, 3) }).advance();
    expect(await codeOf(createArchiver({ ...options, files, scope: 'public' }).advance())).toBe(
      'archive-foreign',
    );
  });

  it('backfills missing payloads across crashes, except erased ones', async () => {
    const lacks = (version: number): boolean => version % 100 < 5 || version > 820;
    const lacking = events.map((event, version) => (lacks(version) ? undefined : event));
    const options = { log: keeping.trust.log, hash };
    for (let dies = 0, isDone = false; !isDone; dies += 1) {
      const { content } = memoryFiles();
      let puts = 0;
      const files = memoryFiles({ content, onPut: () => (puts++ === dies ? 'lost' : undefined) });
      for (const published of [3, 8]) {
        const first = { ...options, source: serving(lacking, published) };
        isDone = (await codeOf(createArchiver({ ...first, files }).advance())) === 'done';
      }
      // This source lagged during the erasure, so it still has every payload.
      const late = createArchiver({
        ...options,
        files: memoryFiles({ content }),
        source: serving(events, 8),
      });
      await late.advance();
      expect(await eventsIn(memoryFiles({ content }))).toEqual(
        events.map((event, version) => (erased.includes(version) ? { erasedBy: 832 } : event)),
      );
      expect(new TextDecoder().decode(content.get('private/state'))).toContain('"withheld":[]');
    }
  });

  it('overwrites items beyond the end of the log when the log grows, except payloads', async () => {
    const files = memoryFiles();
    const options = { files, log: keeping.trust.log, hash };
    await createArchiver({ ...options, source: serving(events, 2) }).advance();
    const forged = [...events.slice(0, 253), undefined, itemOf('forged'), { erasedBy: 7 }];
    files.content.set(chunkPath(PAYLOADS, 0), encodeChunk(PAYLOADS, forged));
    const headersOf = () => decodeChunk(HEADERS, files.content.get(chunkPath(HEADERS, 0))!)!;
    const extra = headersOf()[0]!;
    files.content.set(chunkPath(HEADERS, 0), encodeChunk(HEADERS, [...headersOf(), extra]));
    const advance = () => createArchiver({ ...options, source: serving(events, 7) }).advance();
    expect(await codeOf(advance())).toBe('archive-damaged');
    expect(files.content.get(chunkPath(PAYLOADS, 0))).toEqual(encodeChunk(PAYLOADS, forged));
    files.content.set(chunkPath(PAYLOADS, 0), encodeChunk(PAYLOADS, forged.with(254, undefined)));
    await advance();
    expect(await eventsIn(files)).toEqual(events);
    expect(headersOf()[253]).not.toEqual(extra);
  });

  it('rejects a payload that does not match its entry', async () => {
    const files = memoryFiles();
    const source = serving(events.with(300, itemOf('event 299')));
    const options = { source, files, log: keeping.trust.log, hash };
    await expect(createArchiver(options).advance()).rejects.toThrow('version 300 does not match its entry');
    expect(files.content.has('checkpoint')).toBe(false);
  });

  it('writes nothing to the archive of another log', async () => {
    const files = memoryFiles();
    await archiver(small, files).advance();
    const before = new Map(files.content);
    const other = signedLog(batches([900]), { seed: 2 });
    expect(await codeOf(archiver(other, files).advance())).toBe('archive-foreign');
    files.content.delete('log.vkey');
    expect(await codeOf(archiver(other, files).advance())).toBe('archive-foreign');
    const content = new Map([...before].filter(([path]) => ['format', 'checkpoint'].includes(path)));
    expect(await codeOf(archiver(other, memoryFiles({ content })).advance())).toBe('note-unsigned');
    for (const [path, bytes] of before)
      if (path !== 'log.vkey') expect(files.content.get(path)).toEqual(bytes);
  });

  it('stops at a file that another log has left, and names it', async () => {
    const files = memoryFiles();
    await files.put('tile/entries/001', encodeUtf8('something'), 'new');
    await expect(archiver(small, files).advance()).rejects.toThrow(
      'tile/entries/001 of memory already exists with different content',
    );
    expect(files.content.has('checkpoint')).toBe(false);
  });

  it('writes nothing when the log has two histories', async () => {
    for (const sizesOfOther of [[900], [832], [700]]) {
      const files = memoryFiles();
      await archiver(small, files).advance();
      const before = new Map(files.content);
      const fork = signedLog(batches(sizesOfOther));
      expect(await codeOf(archiver(fork, files).advance())).toBe('consistency-mismatch');
      expect(digestsOf(files.content)).toEqual(digestsOf(before));
    }
  });

  it('accepts a lagging source and rejects a rolled-back archive', async () => {
    const files = memoryFiles();
    const one = archiver(small, files);
    await one.advance();
    expect(await archiver(small, files, 3).advance()).toMatchObject({ from: 832, size: 832 });
    const old = memoryFiles();
    await archiver(small, old, 2).advance();
    const grown = filesOfLog(small, 3);
    let source: Files = filesOfLog(small, 4);
    const two = createArchiver({
      source: { ...grown, get: (path) => source.get(path) },
      files,
      log: small.trust.log,
      hash,
    });
    await two.advance();
    files.content.set('checkpoint', old.content.get('checkpoint')!);
    source = filesOfLog(small);
    expect(await codeOf(two.advance())).toBe('head-rollback');
  });

  it('reports a source that has fewer entries than the archive', async () => {
    const files = memoryFiles();
    let source = filesOfLog(small);
    const options = { files, log: small.trust.log, hash };
    const running = createArchiver({ ...options, source: { ...source, get: (path) => source.get(path) } });
    await running.advance();
    source = filesOfLog(small, 3);
    for (const one of [running, running, archiver(small, files, 3)])
      expect((await one.advance())?.shortfall).toContain('has only 258 of the 832 archived entries');
    source = filesOfLog(small);
    expect(await running.advance()).toMatchObject({ size: 832, shortfall: undefined });
  });

  it('does not report a source as behind if another archiver overtakes the sync', async () => {
    const files = memoryFiles();
    const old = filesOfLog(small, 3);
    const get = async (path: string) => {
      if (path === 'checkpoint') await archiver(small, files).advance();
      return old.get(path);
    };
    const one = createArchiver({ source: { ...old, get }, files, log: small.trust.log, hash });
    expect(await one.advance()).toMatchObject({ size: 832, shortfall: undefined });
  });

  it('detects a store that ignores conditional writes', async () => {
    const files = memoryFiles();
    const careless: WritableFiles = {
      ...files,
      put(path, bytes) {
        files.content.set(path, bytes);
        return Promise.resolve(true);
      },
    };
    expect(await codeOf(archiver(small, careless).advance())).toBe('store-failed');
    expect(files.content.has('checkpoint')).toBe(false);
  });
});
