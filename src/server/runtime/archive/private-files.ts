// Serves a node's headers and payloads as archive chunks. Only local state is read, so a slow peer
// cannot delay an archiver; missing-payloads.ts fetches what the node lacks.
import { CHUNK_BYTES } from '../../archive/chunks.ts';
import { serveChunk, type PrivateReaders } from '../../archive/private-reader.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { type Reader } from '../read/reader.ts';

/** Undefined unless the path names a chunk. */
export function readPrivateFile(reader: Reader, path: string): Promise<Uint8Array | undefined> {
  const readers: PrivateReaders = {
    headers: {
      items: (from, to) =>
        reader.load(versionsFrom(from, to - from), () =>
          reader.headers(from, to).map((header, i) => ({ header, payload: reader.systemPayload(from + i) })),
        ),
    },
    payloads: {
      async items(from, to) {
        const versions = versionsFrom(from, to - from);
        const rows = await reader.payloads(versions, CHUNK_BYTES);
        return reader.load(versions, () =>
          rows.map((row, i) => {
            const erasedBy = reader.erasedBy(from + i);
            if (erasedBy !== undefined) return { erasedBy };
            return reader.systemPayload(from + i) ? undefined : row;
          }),
        );
      },
    },
  };
  return serveChunk(readers, (reader.version ?? -1) + 1, path);
}
