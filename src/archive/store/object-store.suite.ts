// Conformance suite for archive backends.
import { encodeUtf8 } from '../crypto/encoding.ts';
import { type WritableFiles } from '../storage/archive-files.ts';

export function describeFiles(
  name: string,
  /** Runs a test with two handles to one empty location. */
  withPlace: (work: (one: WritableFiles, other: WritableFiles) => Promise<void>) => Promise<void>,
): void {
  const [first, second] = ['first', 'second'].map(encodeUtf8) as [Uint8Array, Uint8Array];
  const inPlace = (title: string, work: (one: WritableFiles, other: WritableFiles) => Promise<void>): void =>
    it(title, () => withPlace(work));

  describe(`${name} as an archive backend`, () => {
    inPlace('reads back written files and returns undefined for missing ones', async (one, other) => {
      expect(await one.get('tile/0/x001/234.p/5')).toBeUndefined();
      expect(await one.put('tile/0/x001/234.p/5', first, 'new')).toBe(true);
      expect((await other.get('tile/0/x001/234.p/5'))?.bytes).toEqual(first);
      expect(await other.get('tile/0/x001/234')).toBeUndefined();
      expect(await other.get('tile/0/x001')).toBeUndefined();
    });

    inPlace('lets only the first writer create a file', async (one, other) => {
      const texts = Array.from({ length: 20 }, (_, at) => encodeUtf8(`writer ${at}`));
      const results = await Promise.all(
        texts.map((text, at) => (at % 2 ? one : other).put('notes/b', text, 'new')),
      );
      expect(results.filter(Boolean)).toHaveLength(1);
      expect((await one.get('notes/b'))?.bytes).toEqual(texts[results.indexOf(true)]);
    });

    inPlace('replaces a file only if its tag matches', async (one, other) => {
      await one.put('checkpoint', first, 'new');
      const seen = await one.get('checkpoint');
      expect(await other.put('checkpoint', second, { tag: seen!.tag })).toBe(true);
      expect(await one.put('checkpoint', encodeUtf8('third'), { tag: seen!.tag })).toBe(false);
      expect((await one.get('checkpoint'))?.bytes).toEqual(second);
      expect(await one.put('missing', first, { tag: seen!.tag })).toBe(false);
      expect(await one.get('missing')).toBeUndefined();
    });

    inPlace('lets exactly one concurrent replacement succeed', async (one, other) => {
      await one.put('checkpoint', first, 'new');
      const { tag } = (await one.get('checkpoint'))!;
      const results = await Promise.all(
        Array.from({ length: 10 }, (_, at) =>
          (at % 2 ? one : other).put('checkpoint', encodeUtf8(`writer ${at}`), { tag }),
        ),
      );
      expect(results.filter(Boolean)).toHaveLength(1);
    });

    inPlace('supports empty files', async (one) => {
      expect(await one.put('next', new Uint8Array(0), 'new')).toBe(true);
      expect((await one.get('next'))?.bytes).toEqual(new Uint8Array(0));
    });

    inPlace('lists by prefix and omits removed files', async (one, other) => {
      for (const path of ['notes/b', 'notes/a', 'tile/0/000', 'tile/0/001.p/7'])
        await one.put(path, first, 'new');
      expect((await pathsOf(other.list('notes/'))).sort()).toEqual(['notes/a', 'notes/b']);
      await one.remove('notes/a');
      await one.remove('notes/a');
      expect(await pathsOf(other.list('notes/'))).toEqual(['notes/b']);
      expect((await pathsOf(other.list('tile/'))).sort()).toEqual(['tile/0/000', 'tile/0/001.p/7']);
      expect(await pathsOf(other.list('events/'))).toEqual([]);
    });

    inPlace('rejects path traversal', async (one) => {
      for (const path of ['../x', '/x', 'a//b', 'a/../b', '', '.lock', 'a b'])
        await expect(one.get(path)).rejects.toThrow('invalid archive path');
    });
  });
}

export async function pathsOf(list: AsyncIterable<string>): Promise<string[]> {
  const paths: string[] = [];
  for await (const path of list) paths.push(path);
  return paths;
}
