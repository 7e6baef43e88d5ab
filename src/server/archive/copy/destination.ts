// The destination of a copy. Its mark keeps nodes from publishing there, and records what earlier
// runs have verified. The mark is not signed: whoever can forge it can also delete the copy.
import { z } from 'zod';
import { hasCode, QedError } from '../../../core/base/errors.ts';
import { decodeJson, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { parseNote } from '../../../core/crypto/note.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { keysOf, type TrustRoot } from '../../../core/verify/trust.ts';
import { matchesRef, type Contents, type Manifest } from '../manifest.ts';
import { COPY_MARK, MANIFEST } from '../object-names.ts';
import { useOf } from '../publish/location-mark.ts';
import { openOwnManifest } from '../publish/ownership.ts';
import { PROBE_PREFIX, type ObjectStore, type StoredObject } from '../store/object-store.ts';
import { checkSignerListed, readSegments } from '../read/layout.ts';

const version = z.int().nonnegative();
const markSchema = z.object({
  size: version,
  /** The versions of the tenant secret and of all retention policies below `size`. */
  config: z.array(version),
  /** See saved-policies.ts. */
  policies: z.string().optional(),
  /** The first versions of the parts with withheld payloads, which every run counts again. */
  incomplete: z.array(version),
  /** See `CheckTimes`. */
  checkedAt: z.record(z.string(), z.number()),
});

export type Mark = z.infer<typeof markSchema>;

export interface SignedArchive extends Manifest, Contents {
  readonly stored: StoredObject;
  readonly key: Verifier;
}

export type Destination = Awaited<ReturnType<typeof openDestination>>;

const NEW_LOCATION_HINT = 'Keep this copy, and copy to a new location.';
const NOTHING_VERIFIED: Mark = { size: 0, config: [], incomplete: [], checkedAt: {} };

export async function openSignedArchive(
  store: Pick<ObjectStore, 'name' | 'get'>,
  stored: StoredObject,
  keys: readonly Verifier[],
): Promise<SignedArchive> {
  const manifest = openOwnManifest(stored.bytes, keys, store.name);
  const { signatures } = parseNote(stored.bytes);
  const key = keys.find(({ name, id }) => signatures.some((one) => one.name === name && one.id === id))!;
  return { ...manifest, segments: await readSegments(store, manifest), stored, key };
}

/** The manifest and the catalog say which payloads the copy must not lose, so both are required. */
async function openPrevious(store: ObjectStore, source: ObjectStore, stored: StoredObject, trust: TrustRoot) {
  try {
    const { catalog } = openOwnManifest(stored.bytes, keysOf(trust), store.name);
    async function get(name: string): Promise<StoredObject | undefined> {
      const own = await store.get(name);
      const isIntact = own && catalog.some((page) => page.name === name && matchesRef(own.bytes, page));
      return isIntact ? own : ((await source.get(name)) ?? own);
    }
    return await openSignedArchive({ name: store.name, get }, stored, keysOf(trust));
  } catch (cause) {
    if (hasCode(cause, 'archive-foreign')) checkSignerListed(stored.bytes, trust);
    if (!(cause instanceof QedError) || cause.code !== 'archive-damaged') throw cause;
    throw new QedError(cause.code, cause.message, { cause, hint: NEW_LOCATION_HINT });
  }
}

/** Writes nothing. `source` may supply a damaged catalog page. */
export async function openDestination(store: ObjectStore, source: ObjectStore, trust: TrustRoot) {
  // Fails first without access, so that the error does not name the mark.
  await store.getRange(MANIFEST, 0, 1);
  const storedMark = await store.get(COPY_MARK);
  const stored = await store.get(MANIFEST);
  // A live archive can have the mark of a move, which replication has brought there.
  const isCopy = useOf(store.name, stored, storedMark).kind === 'backup';
  const listed = new Set<string>();
  for await (const name of store.list('')) {
    if (!isCopy && !name.startsWith(PROBE_PREFIX))
      throw new QedError('archive-foreign', `cannot copy to ${store.name}: it is neither empty nor a copy`, {
        hint: 'Use another directory or prefix.',
      });
    listed.add(name);
  }
  const archive = stored && (await openPrevious(store, source, stored, trust));
  const mark = markSchema.safeParse(storedMark && decodeJson(storedMark.bytes)).data ?? NOTHING_VERIFIED;
  if (mark.size > (archive?.size ?? 0))
    throw new QedError('archive-damaged', `the manifest of ${store.name} is missing or was rolled back`, {
      hint: NEW_LOCATION_HINT,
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
