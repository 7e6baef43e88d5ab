// The destination of a copy. Its mark keeps nodes from publishing there, and records what earlier
// runs have verified. The mark is not signed: whoever can forge it can also delete the copy.
import { z } from 'zod';
import { QedError } from '../../base/errors.ts';
import { decodeJson, encodeUtf8 } from '../../crypto/encoding.ts';
import { parseNote } from '../../crypto/note.ts';
import { type Verifier } from '../../crypto/vkey.ts';
import { keysOf, type TrustRoot } from '../../verify/trust.ts';
import { type Contents, type Manifest } from '../manifest.ts';
import { COPY_MARK, MANIFEST } from '../object-names.ts';
import { openOwnManifest } from '../publish/ownership.ts';
import { PROBE_PREFIX, type ObjectStore, type StoredObject } from '../store/object-store.ts';
import { readSegments } from '../read/layout.ts';

const version = z.int().nonnegative();
const markSchema = z.object({
  size: version,
  /** The versions of the tenant secret and of all retention policies below `size`. */
  config: z.array(version),
  /** The first versions of the parts with withheld payloads, which every run counts again. */
  incomplete: z.array(version),
});

export type Mark = z.infer<typeof markSchema>;

export interface SignedArchive extends Manifest, Contents {
  readonly stored: StoredObject;
  readonly key: Verifier;
}

export type Destination = Awaited<ReturnType<typeof openDestination>>;

const NOTHING_VERIFIED: Mark = { size: 0, config: [], incomplete: [] };

export async function openSignedArchive(
  store: ObjectStore,
  stored: StoredObject,
  keys: readonly Verifier[],
): Promise<SignedArchive> {
  const manifest = openOwnManifest(stored.bytes, keys, store.name);
  const { signatures } = parseNote(stored.bytes);
  const key = keys.find(({ name, id }) => signatures.some((one) => one.name === name && one.id === id))!;
  return { ...manifest, segments: await readSegments(store, manifest), stored, key };
}

/** Writes nothing. */
export async function openDestination(store: ObjectStore, trust: TrustRoot) {
  // Fails first without access, so that the error does not name the mark.
  await store.getRange(MANIFEST, 0, 1);
  const storedMark = await store.get(COPY_MARK);
  const stored = await store.get(MANIFEST);
  const listed = new Set<string>();
  for await (const name of store.list('')) {
    if (!storedMark && !name.startsWith(PROBE_PREFIX))
      throw new QedError('archive-foreign', `cannot copy to ${store.name}: it is neither empty nor a copy`, {
        hint: 'Use another directory or prefix.',
      });
    listed.add(name);
  }
  const archive = stored && (await openSignedArchive(store, stored, keysOf(trust)));
  const mark = markSchema.safeParse(storedMark && decodeJson(storedMark.bytes)).data ?? NOTHING_VERIFIED;
  // The manifest says which payloads the copy must not lose.
  if (mark.size > (archive?.size ?? 0))
    throw new QedError('archive-damaged', `the manifest of ${store.name} is missing or was rolled back`, {
      hint: 'Keep this copy, and copy to a new location.',
    });
  let markTag = storedMark?.tag;

  async function swap(name: string, bytes: Uint8Array, tag: string | undefined): Promise<string> {
    const next = await store.swap(name, bytes, tag);
    if (next !== undefined) return next;
    throw new QedError('busy', `cannot copy to ${store.name}: another process is writing to it`, {
      hint: 'Run one copy per destination.',
    });
  }

  return {
    store,
    /** Undefined until a run has succeeded. */
    archive,
    mark,
    /** The objects that existed before the source was read. */
    listed,
    /** Call before the first upload. */
    prepare: async () => {
      await store.checkWritable();
      markTag ??= await swap(COPY_MARK, encodeUtf8(JSON.stringify(mark)), undefined);
    },
    commit: async (manifest: Uint8Array, next: Mark) => {
      await swap(MANIFEST, manifest, stored?.tag);
      await swap(COPY_MARK, encodeUtf8(JSON.stringify(next)), markTag);
    },
  };
}
