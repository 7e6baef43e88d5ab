// Encodes what a node has stored as objects, for sealing and for the tail of an archive. Reading
// happens in short synchronous steps, so appends and rewrites continue meanwhile. Every block is
// verified as it is read (content-rule.ts), so no edit of a file reaches an object.
import { QedError } from '../../../core/base/errors.ts';
import { Lru } from '../../../core/base/lru.ts';
import { equalBytes } from '../../../core/crypto/encoding.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { Findings } from '../sealed/damage.ts';
import {
  encodeEntriesObject,
  frameBundle,
  hashBundle,
  type EncodedBundle,
  type PackedBundle,
} from '../sealed/entries-object.ts';
import { type Absences, type EncodedObject, type VersionRange } from '../sealed/object.ts';
import { encodePayloadsObjects } from '../sealed/payloads-object.ts';
import { type ContentRule, type PayloadCheck } from './content-rule.ts';
import { type Entries } from './entries.ts';
import { BLOCK_EVENTS } from '../../../core/protocol/blocks/entry-block.ts';
import { split } from './layout.ts';
import { retainRows, type CompressedRows, type PayloadBlock } from './payload-block.ts';
import { type Payloads } from './payloads.ts';
import { checkLocal, type LoaderParts } from '../cold/entry-loader.ts';
import { corrupt } from '../store.ts';

export interface RendererParts extends LoaderParts {
  readonly entries: Entries;
  readonly payloads: Payloads;
  readonly rule: () => ContentRule;
  readonly systemPayload: (version: number) => Uint8Array | undefined;
}

/** Holds a typical segment, so that the growing tail and the seal encode each bundle only once. */
const CACHE_BYTES = 24 * 1024 * 1024;

const bytesOf = (blocks: readonly Uint8Array[]): number =>
  blocks.reduce((sum, { length }) => sum + length, 0);

export function createRenderer(parts: RendererParts) {
  const { codec, files, sealed, payloads, rule } = parts;
  const bundles = new Lru<number, EncodedBundle>(CACHE_BYTES, { weigh: ({ frames }) => bytesOf(frames) });

  /** Starts hashing a full bundle in another thread. Returns the function that completes it. */
  function startBundle(first: number, end: number): () => EncodedBundle | Promise<EncodedBundle> {
    const isFull = end - first === TILE_WIDTH;
    const cached = isFull && bundles.peek(first);
    if (cached) return () => cached;
    const packed = packedBundle(parts, first, end);
    if (!isFull) return () => verifiedBundle(parts, packed);
    const hashing = files.pools?.hash(packed, bytesOf(packed.blocks));
    return async () => {
      const hashes = await hashing;
      return bundles.get(first, () => verifiedBundle(parts, packed, hashes));
    };
  }

  async function entriesObject({ first, end }: VersionRange) {
    const started = [];
    for (const [from, to] of split(first, end, TILE_WIDTH)) {
      started.push(startBundle(from, to));
      await codec.pause();
    }
    const encoded: EncodedBundle[] = [];
    for (const complete of started) {
      encoded.push(await complete());
      await codec.pause();
    }
    return encodeEntriesObject(codec, encoded);
  }

  function readVerified(check: PayloadCheck, block: PayloadBlock, versions: readonly number[]) {
    const bytes = files.readSync(block.name, block.offset, block.length);
    check.block(block, bytes);
    return retainRows(codec, block, bytes, versions);
  }

  function* withoutErased(
    check: PayloadCheck,
    blocks: Iterable<PayloadBlock>,
    { erased }: Absences,
  ): Generator<CompressedRows> {
    for (const block of blocks) {
      const versions = block.versions.filter((version) => !erased.has(version));
      if (versions.length > 0) yield* readVerified(check, block, versions);
    }
  }

  /** Locates each block just before it is read, because rewrites move payloads between blocks. */
  function* currentBlocks({ first, end }: VersionRange, { erased }: Absences) {
    const isCopied = new Uint8Array(end - first);
    const isWanted = (version: number): boolean => isCopied[version - first] === 0 && !erased.has(version);
    for (let version = first; version < end; version++) {
      checkLocal(sealed, version);
      const block = isWanted(version) ? payloads.blockOf(version) : undefined;
      if (!block) continue;
      const versions = block.versions.filter(isWanted);
      for (const copied of versions) isCopied[copied - first] = 1;
      yield { block, versions };
    }
  }

  async function* render(range: VersionRange): AsyncGenerator<EncodedObject> {
    const entries = await entriesObject(range);
    const check = rule().payloadsOf(entries);
    yield entries;
    const absences = await payloads.absences(range);
    function* blocks(): Generator<CompressedRows> {
      for (const { block, versions } of currentBlocks(range, absences))
        yield* readVerified(check, block, versions);
    }
    yield* encodePayloadsObjects(codec, blocks(), 0, absences);
    if (!(await check.absent(absences)))
      throw new QedError('busy', `the payloads from version ${range.first} changed while they were read`);
  }

  async function checkBundle(bundle: VersionRange): Promise<void> {
    const absences = await payloads.absences(bundle);
    parts.entries.forget('unsealed');
    const entries = verifiedBundle(parts, packedBundle(parts, bundle.first, bundle.end));
    const check = rule().payloadsOf(encodeEntriesObject(codec, [entries]));
    const found = new Findings();
    for (const { block, versions } of currentBlocks(bundle, absences)) {
      found.attempt(() => readVerified(check, block, versions));
      await codec.pause();
    }
    await check.absent(absences).catch(found.add);
    found.throwFirst();
  }

  return { entriesObject, withoutErased, render, check: checkBundle, clear: () => bundles.clear() };
}

function packedBundle(
  { codec, entries, systemPayload }: RendererParts,
  first: number,
  end: number,
): PackedBundle {
  const blocks = Array.from(split(first, end, BLOCK_EVENTS), ([from, to]) => entries.packed(from, to));
  const systemPayloads = new Map<number, Uint8Array>();
  for (let version = first; version < end; version++) {
    if (entries.kind(version) === KIND.client) continue;
    const payload = systemPayload(version);
    if (!payload || !equalBytes(codec.hash.digest(payload), entries.eventDigest(version)))
      throw corrupt(`the system event at version ${version} is missing or modified`);
    systemPayloads.set(version, payload);
  }
  return { first, end, time: entries.time(first), blocks, systemPayloads };
}

function verifiedBundle(
  { codec, entries, rule }: RendererParts,
  packed: PackedBundle,
  computed = hashBundle(codec.hash, packed),
): EncodedBundle {
  const { first, end } = packed;
  rule().checkEntries(entries.fileOf(first), { first, end }, computed);
  return frameBundle(codec, packed, computed);
}
