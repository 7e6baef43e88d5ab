// Exposes a node's files to an in-process archiver.
import { encodeU64, encodeUtf8 } from '../../crypto/encoding.ts';
import { QedError } from '../../base/errors.ts';
import { parseTilePath } from '../../trees/history/tlog-tiles.ts';
import { type Node } from '../node.ts';
import { type Files } from '../../storage/archive-files.ts';
import { CUTOFF } from '../../archive/cutoff-file.ts';
import { FORMAT, FORMAT_CONTENT } from '../../archive/format-file.ts';
import { readPrivateFile } from './private-files.ts';

/** `published` returns the last published checkpoint, or undefined while the log is empty. */
export function openTileSource(
  { identity, reader, expiryCutoff }: Node,
  published: () => string | undefined,
): Files {
  function read(path: string): Uint8Array | undefined {
    if (path === 'checkpoint') {
      const note = published();
      return note === undefined ? undefined : encodeUtf8(note);
    }
    if (path === FORMAT) return FORMAT_CONTENT;
    const name = parseTilePath(path);
    return name && reader.tile(name);
  }

  return {
    name: `the node ${identity.nodeId}`,
    async get(path) {
      if (path === CUTOFF) return { bytes: encodeU64(await expiryCutoff()), tag: '' };
      // Yield to request handlers between database reads.
      await new Promise((resolve) => setImmediate(resolve));
      try {
        const bytes = read(path) ?? (await readPrivateFile(reader, path));
        return bytes && { bytes, tag: '' };
      } catch (error) {
        if (error instanceof QedError && error.code === 'version-unknown') return undefined;
        throw error;
      }
    },
    close: () => Promise.resolve(),
  };
}
