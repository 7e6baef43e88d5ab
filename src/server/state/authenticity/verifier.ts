// The only statement of which stored content is authentic. Scrubbing, repairs, sealing, uploads and
// transfers of segments all ask here. See "Edited files" in docs/design/storage.md.
//
// 1. The entries and headers of a bundle have the hash that the history tree has for it.
// 2. A payload and its names match such an entry and header, and its file expires no earlier.
// 3. An erasure mark names a logged erasure that covers its version.
// 4. A stored event without a payload is erased, is listed as missing, or had expired by a cutoff
//    that the node has saved. No rule depends on the clock.
//
// Content with a wrong checksum has decayed. Content that breaks a rule despite its checksum was
// edited: that is damage too, but it is also reported as an edit, and its payloads are quarantined.
// A deleted file and an edited object of the archive are reported in the same way.
import { QedError } from '../../../core/base/errors.ts';
import { Lru } from '../../../core/base/lru.ts';
import { equalBytes, readU64 } from '../../../core/crypto/encoding.ts';
import { type PackedRun } from '../../../core/protocol/blocks/entry-block.ts';
import { type BlockContent } from '../../../core/protocol/blocks/raw-block.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { decodeHeader, HEADER_EXPIRES_AT, HEADER_STORED_AT } from '../../../core/protocol/header.ts';
import { payloadProblems } from '../../../core/protocol/named-payload.ts';
import { erasureCovers } from '../../../core/protocol/system-events/erasure.ts';
import { type LogView } from '../../../core/protocol/system-events/index.ts';
import { type TenantOf } from '../../../core/protocol/tenant-cache.ts';
import { isTenantName } from '../../../core/protocol/tenant.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { type HistoryView } from '../../../core/trees/history/reader.ts';
import { hashAt } from '../../../core/trees/history/tile.ts';
import { isIntact } from '../../storage/sealed/codec.ts';
import { DamageError, Findings, unlessDamagedSync, type Damage } from '../../storage/sealed/damage.ts';
import {
  entriesFooter,
  hashEntries,
  type BundleHashes,
  type EntriesIndex,
} from '../../storage/sealed/entries-object.ts';
import { checkGaps, gapAt, type Gaps } from '../../storage/sealed/gaps.ts';
import {
  decodeBlock,
  describeObject,
  type Absences,
  type Block,
  type Descriptor,
  type EncodedObject,
  type EntriesDescriptor,
  type ObjectSource,
  type PayloadsDescriptor,
  type VersionRange,
} from '../../storage/sealed/object.ts';
import { payloadsFooter } from '../../storage/sealed/payloads-object.ts';
import { type ContentRule, type PayloadCheck } from '../../storage/segments/content-rule.ts';
import { split } from '../../storage/segments/layout.ts';
import { type Segments } from '../../storage/segments/open.ts';
import { type CompressedRows, type PayloadBlock } from '../../storage/segments/payload-block.ts';
import { type PastExpiry } from '../../storage/segments/saved-cutoff.ts';
import { type SealedSegment } from '../../storage/segments/types.ts';
import { namedRanges } from '../erasure-scope.ts';
import { versionsFrom } from '../payloads.ts';
import { mustExist, tenantIdIn } from '../retention.ts';
import { type SystemRow } from '../system-rows.ts';
import { LoggedHashes } from './logged-hashes.ts';
import { hasValidChecksums } from './valid-checksums.ts';

/** The log that vouches for the segments. */
export interface LoggedFacts {
  readonly history: () => HistoryView;
  readonly view: () => LogView;
  readonly tenantOf: TenantOf;
  /** Throws if the event contradicts its entry. Undefined for a version without a system event. */
  readonly systemEvent: (version: number) => SystemRow | undefined;
}

/** Receives each finding, also if the caller of the check handles it. It must not throw. */
export type EditWatcher = (error: DamageError) => void;

/** The checks that a node runs beside those of `SealedReader`. They throw `DamageError`. */
export type Verifier = Pick<
  ContentVerifier,
  | 'logged'
  | 'watch'
  | 'readSegment'
  | 'readFile'
  | 'checkSegment'
  | 'checkErasures'
  | 'withVerifiedEntries'
  | 'rejectPayload'
  | 'rejectObject'
  | 'reportDeleted'
>;

/** The memory of a known block beside its versions, in versions of eight bytes. */
const KNOWN_OVERHEAD = 24;
/** The known blocks take 4 MiB, and cover about three segments of bulk appends. */
const KNOWN_WEIGHT_MAX = 512 * 1024;
const WHOLE_OBJECT: BlockContent = { versions: [], plainBytes: 0 };

/** The run of verified entries that has a version. Undefined for a version outside, or in a gap. */
type RunOf = (version: number) => PackedRun | undefined;

interface FileCheck extends PayloadCheck {
  readonly runOf: RunOf;
}

const versionsIn = ({ first, end }: VersionRange): number[] => versionsFrom(first, end - first);

const bytesOf = ({ offset, length }: Block<unknown>, object: Uint8Array): Uint8Array =>
  object.subarray(offset, offset + length);

export class ContentVerifier implements ContentRule {
  readonly logged: LoggedHashes;
  readonly #segments: Segments;
  readonly #log: LoggedFacts;
  /**
   * The blocks and entries objects that this process has written or verified, by their SHA-256.
   * Equal bytes need no second check, so sealing and uploads neither decompress new payloads nor
   * hash them one by one.
   */
  readonly #known = new Lru<string, BlockContent>(KNOWN_WEIGHT_MAX, {
    weigh: ({ versions }) => KNOWN_OVERHEAD + versions.length,
  });
  #onEdit: EditWatcher = () => undefined;

  constructor(segments: Segments, log: LoggedFacts) {
    this.#segments = segments;
    this.#log = log;
    this.logged = new LoggedHashes(log.history);
  }

  /** Replaces the watcher. */
  watch(watcher: EditWatcher): void {
    this.#onEdit = watcher;
  }

  noteWritten(blocks: readonly CompressedRows[]): void {
    for (const block of blocks) this.#remember(this.#keyOf(block.bytes), block);
  }

  /** Call when payloads without entries are discarded, because their versions may get others. */
  forgetWritten(): void {
    this.#known.clear();
  }

  checkEntries(name: string, bundle: VersionRange, { root, tile }: BundleHashes): void {
    if (equalBytes(root, this.logged.root(bundle))) return;
    // The damage ends with the last edited entry, so that a copy that lags can still repair it.
    const leaves = unlessDamagedSync(() => this.logged.leaves(bundle));
    const last = versionsIn(bundle).findLast(
      (_, i) => !leaves || !equalBytes(hashAt(tile, i), hashAt(leaves, i)),
    );
    throw this.#editedEntries(name, { first: bundle.first, end: last! + 1 });
  }

  payloadsOf(entries: EncodedObject<EntriesDescriptor>, lost: Gaps = []): FileCheck {
    const { descriptor } = entries;
    this.#remember(String.fromCharCode(...descriptor.sha256), WHOLE_OBJECT);
    const runOf = this.#runsOf(entries, lost);
    const hasBlock = new Uint8Array(descriptor.end - descriptor.first);
    return {
      runOf,
      block: (block, bytes) => {
        for (const version of block.versions) hasBlock[version - descriptor.first] = 1;
        this.#checkBlock(runOf, block, bytes);
      },
      absent: (absences) =>
        this.#checkAbsent(runOf, descriptor, absences, (version) => !hasBlock[version - descriptor.first]),
    };
  }

  /** Yields the files of a local segment, each once it has passed. Use none unless all arrive. */
  async *readSegment(segment: SealedSegment): AsyncGenerator<EncodedObject> {
    const entries = await this.#readEntries(segment);
    yield entries;
    const check = this.payloadsOf(entries, segment.lost);
    const listed: Absences[] = [];
    for (const file of segment.payloads) yield await this.#readPayloads(check, file, listed);
    if (!(await this.#checkListed(check, segment, listed)))
      throw new QedError('busy', `the segment at version ${segment.first} changed while it was read`);
  }

  /** Reads one file of a local segment. Its receiver must judge the absent payloads. */
  async readFile(segment: SealedSegment, { name }: ObjectSource): Promise<EncodedObject> {
    const entries = await this.#readEntries(segment);
    const file = segment.payloads.find((one) => one.name === name);
    return file ? this.#readPayloads(this.payloadsOf(entries, segment.lost), file, []) : entries;
  }

  /** Checks a local segment. Unlike `readSegment`, it finds every edit before it throws. */
  async checkSegment(segment: SealedSegment): Promise<void> {
    const check = this.payloadsOf(await this.#readEntries(segment), segment.lost);
    const listed: Absences[] = [];
    const found = new Findings();
    for (const file of segment.payloads) await this.#readPayloads(check, file, listed).catch(found.add);
    await this.#checkListed(check, segment, listed).catch(found.add);
    found.throwFirst();
  }

  /**
   * Revokes the erasure marks of a range that no logged erasure names. Call it before the marks
   * remove payloads from the archive. It reads no header of the range, which may be evicted.
   */
  async checkErasures(range: VersionRange): Promise<void> {
    this.#revokeForged((await this.#segments.payloads.absences(range)).erased, () => undefined);
  }

  /** Runs the synchronous `read` while the verified entries of a version's bundle are in memory. */
  withVerifiedEntries<Result>(version: number, read: () => Result): Promise<Result> {
    const { entries, sealed } = this.#segments;
    const { hash } = sealed.codec;
    const first = version - (version % TILE_WIDTH);
    const bundle = { first, end: Math.min(first + TILE_WIDTH, entries.size) };
    return entries.loadHeaders(versionsIn(bundle), () => {
      const hashes = hashEntries(hash, entries.entries(bundle.first, bundle.end));
      this.checkEntries(entries.fileOf(first), bundle, hashes);
      return read();
    });
  }

  /** For a read that finds a mismatch. The repair tells whether payload or entry was edited. */
  rejectPayload(version: number): DamageError {
    const { payloads, entries } = this.#segments;
    const name = payloads.blockOf(version)?.name ?? entries.fileOf(version);
    payloads.quarantine.add([version]);
    return this.#editedPayloads({ name, kind: 'payloads', first: version, end: version + 1 }, version);
  }

  /** For an object of the archive whose bytes do not have the hash that the manifest lists. */
  rejectObject(object: Damage, bytes: Uint8Array, lost: Gaps): DamageError {
    const reason = 'it does not have the hash that the manifest lists';
    const isEdited = hasValidChecksums(this.#segments.sealed.codec, object.name, bytes, lost);
    return isEdited ? this.#report(object, reason) : new DamageError(object, reason);
  }

  /** Reports the deleted files of a segment. To every other check, they look like decay. */
  reportDeleted(segment: VersionRange): void {
    for (const error of this.#segments.findDeleted(segment)) this.#onEdit(error);
  }

  async #readEntries({ entries: file, lost }: SealedSegment): Promise<EncodedObject<EntriesDescriptor>> {
    const { codec } = this.#segments.sealed;
    const { name, descriptor } = file;
    const { bytes, index, key } = await this.#read(file, entriesFooter(codec, file));
    const found = new Findings();
    for (const [first] of this.#known.peek(key) ? [] : split(descriptor.first, descriptor.end, TILE_WIDTH)) {
      await codec.pause();
      if (!gapAt(lost, first)) found.attempt(() => this.#checkBundle(name, index, first, bytes));
    }
    found.throwFirst();
    const object = wholeObject(file, bytes, key);
    checkGaps(codec, name, object, lost);
    return object;
  }

  #checkBundle(name: string, index: EntriesIndex, first: number, bytes: Uint8Array): void {
    const { codec } = this.#segments.sealed;
    const summary = index.summary(first);
    const bundle = index.bundle(first);
    const isLogged = equalBytes(summary.root, this.logged.root(summary));
    if (isLogged && unlessDamagedSync(() => decodeBlock(bundle, bytesOf(bundle, bytes)))) return;
    const frames = [
      ...versionsIn(summary).map((version) => index.run(version)),
      index.tile(first),
      index.systemPayloads(first),
    ];
    if (frames.every((frame) => isIntact(codec, bytesOf(frame, bytes), frame.first)))
      throw this.#editedEntries(name, summary);
    throw new DamageError(bundle, 'checksum mismatch');
  }

  /** Adds the absences that the file lists to `listed`. */
  async #readPayloads(
    check: FileCheck,
    file: ObjectSource<PayloadsDescriptor>,
    listed: Absences[],
  ): Promise<EncodedObject> {
    const { codec } = this.#segments.sealed;
    const { bytes, index, key } = await this.#read(file, payloadsFooter(codec, file));
    listed.push(index);
    const found = new Findings();
    for (const block of index.blocks()) {
      await codec.pause();
      found.attempt(() => {
        check.block(block, bytesOf(block, bytes));
        this.#checkDeadline(check.runOf, block, file.descriptor.deadline);
      });
    }
    found.throwFirst();
    return wholeObject(file, bytes, key);
  }

  /** Leaves the hash to `wholeObject`, because only the blocks can tell an edit from decay. */
  async #read<Index>({ name, descriptor, read }: ObjectSource, footer: Block<Index>) {
    const bytes = await read(0, descriptor.length);
    if (!bytes) throw new DamageError(footer, 'it is missing');
    const index = unlessDamagedSync(() => decodeBlock(footer, bytesOf(footer, bytes)));
    if (index) return { bytes, index, key: this.#keyOf(bytes) };
    // A file that was encoded again has a valid footer of its own, and may have grown.
    const whole = (await read(0, 2 * descriptor.length)) ?? bytes;
    if (!describeObject(this.#segments.sealed.codec, whole))
      throw new DamageError(footer, 'its footer is missing or corrupt');
    this.#segments.payloads.quarantine.add(versionsIn(descriptor));
    throw this.#report({ ...descriptor, name }, 'another file has taken its place');
  }

  #runsOf({ descriptor, bytes }: EncodedObject<EntriesDescriptor>, lost: Gaps): RunOf {
    const { sealed, entries } = this.#segments;
    const footer = entriesFooter(sealed.codec, { name: entries.fileOf(descriptor.first), descriptor });
    let index: EntriesIndex | undefined;
    let run: PackedRun | undefined;
    return (version) => {
      if (run && version >= run.first && version < run.end) return run;
      if (version < descriptor.first || version >= descriptor.end || gapAt(lost, version)) return undefined;
      const block = (index ??= decodeBlock(footer, bytesOf(footer, bytes))).run(version);
      return (run = decodeBlock(block, bytesOf(block, bytes)));
    };
  }

  #checkBlock(runOf: RunOf, block: PayloadBlock, bytes: Uint8Array | undefined): void {
    const { sealed, payloads } = this.#segments;
    const key = bytes && this.#keyOf(bytes);
    if (key !== undefined && isSameContent(this.#known.peek(key), block)) {
      payloads.quarantine.release(block.versions);
      return;
    }
    if (bytes?.length !== block.length || !isIntact(sealed.codec, bytes, block.first))
      return void decodeBlock(block, bytes);
    // A block can reach beyond the part that is rendered. The caller leaves those versions out.
    const versions = block.versions.filter(runOf);
    const edited = this.#mismatches(runOf, block, bytes, versions);
    payloads.quarantine.release(versions.filter((version) => !edited.includes(version)));
    payloads.quarantine.add(edited);
    if (edited.length > 0) throw this.#editedPayloads(block, edited[0]!);
    if (versions.length === block.versions.length) this.#remember(key!, block);
  }

  #mismatches(runOf: RunOf, block: PayloadBlock, bytes: Uint8Array, versions: readonly number[]): number[] {
    const rowOf = unlessDamagedSync(() => decodeBlock(block, bytes));
    const claims = versions.flatMap((version) => {
      const run = runOf(version)!;
      const item = unlessDamagedSync(() => rowOf?.(version));
      const header = decodeHeader(run.header(version));
      if (!item || !header) return [];
      const tenant = isTenantName(item.tenant) ? this.#log.tenantOf(item.tenant) : undefined;
      return { event: { header, eventDigest: run.eventDigest(version) }, item, tenant };
    });
    const problems = payloadProblems(this.#segments.sealed.codec.hash, claims);
    const matches = new Set(claims.flatMap(({ item }, i) => (problems[i] === undefined ? item.version : [])));
    return versions.filter((version) => !matches.has(version));
  }

  /** Expiry deletes a file by its deadline alone, in the archive too. */
  #checkDeadline(runOf: RunOf, block: PayloadBlock, deadline: number): void {
    if (deadline === 0) return;
    for (const version of block.versions) {
      const header = runOf(version)?.header(version);
      if (header && (readU64(header, HEADER_EXPIRES_AT) || Infinity) > deadline)
        throw this.#report(block, `the file expires before the payload of version ${version}`);
    }
  }

  /** Checks the absences of a sealed segment, which its files list as `listed`. */
  async #checkListed(check: FileCheck, segment: SealedSegment, listed: readonly Absences[]) {
    const { payloads, sealed } = this.#segments;
    const { erased } = await payloads.absences(segment);
    const isComplete = await check.absent({ erased, missing: listed.flatMap(({ missing }) => missing) });
    // Until a segment is settled, its files may have tombstones of erasures that are yet to come.
    if (sealed.at(segment.first) !== segment || !sealed.isSettled(segment.first)) return isComplete;
    const forged = listed.flatMap((one) => [...one.erased.keys()]).find((version) => !erased.has(version));
    if (forged === undefined) return isComplete;
    throw this.#editedIndex(forged, 'has a tombstone, but no erasure covers it');
  }

  async #checkAbsent(
    runOf: RunOf,
    range: VersionRange,
    { erased, missing }: Absences,
    isAbsent: (version: number) => boolean,
  ): Promise<boolean> {
    const { payloads, sealed } = this.#segments;
    const found = new Findings();
    found.attempt(() => this.#revokeForged(erased, (version) => runOf(version)?.header(version)));
    payloads.quarantine.release(payloads.quarantine.within(range).filter(isAbsent).filter(this.#isGone));
    const listed = new Set(missing);
    let isComplete = true;
    for (const [first, end] of split(range.first, range.end, TILE_WIDTH)) {
      const absent = versionsIn({ first, end }).filter((one) => isAbsent(one) && !listed.has(one));
      if (absent.length === 0) continue;
      await sealed.codec.pause();
      // The rest is synchronous, and asks the current state: a purge may have overtaken the caller.
      const past = payloads.savedCutoff.read();
      const required = absent.filter((version) => this.#mustExist(runOf(version), version, past));
      isComplete &&= required.length === 0;
      const deleted = required.filter((version) => payloads.isUnaccounted(version));
      payloads.markMissing(deleted);
      if (deleted.length > 0)
        found.add(this.#editedIndex(deleted[0]!, 'is gone, but no erasure or expiry has deleted it'));
    }
    found.throwFirst();
    return isComplete;
  }

  readonly #isGone = (version: number): boolean => !this.#segments.payloads.blockOf(version);

  #mustExist(run: PackedRun | undefined, version: number, past: PastExpiry): boolean {
    if (run?.kind(version) !== KIND.client || run.header(version)[HEADER_STORED_AT] !== 1) return false;
    const { payloads } = this.#segments;
    return mustExist({ entries: run, payloads, view: this.#log.view() }, version, past);
  }

  /** `headerOf` gives verified headers. Without one, any erasure that names the version counts. */
  #revokeForged(marks: Absences['erased'], headerOf: (version: number) => Uint8Array | undefined): void {
    const erasures = new Map(
      Array.from(new Set(marks.values()), (version) => {
        const event = this.#log.systemEvent(version);
        return [version, event && { ...event, ranges: namedRanges(event.kind, event.payload) }];
      }),
    );
    const forged = [...marks.keys()].filter((version) => {
      const erasure = erasures.get(marks.get(version)!);
      if (!erasure) return true;
      const header = headerOf(version);
      const tenantId = header ? tenantIdIn(header) : erasure.tenantId;
      return !erasureCovers(erasure, { version, kind: KIND.client, tenantId });
    });
    if (forged.length === 0) return;
    this.#segments.payloads.revokeErasures(forged);
    throw this.#editedIndex(forged[0]!, 'is marked as erased, but no erasure covers it');
  }

  /** An edited entry can vouch for an edited payload, so its payloads are quarantined too. */
  #editedEntries(name: string, range: VersionRange): DamageError {
    this.#segments.payloads.quarantine.add(versionsIn(range));
    return this.#report({ ...range, name, kind: 'entries' }, 'the entries do not match the history tree');
  }

  #editedPayloads(damage: Damage, version: number): DamageError {
    return this.#report(damage, `the payload of version ${version} does not match its digest or its names`);
  }

  /** No file has the payload, so the entries file stands for the segment. */
  #editedIndex(version: number, problem: string): DamageError {
    const name = this.#segments.entries.fileOf(version);
    const damage = { name, kind: 'payloads', first: version, end: version + 1 } as const;
    return this.#report(damage, `the payload of version ${version} ${problem}`);
  }

  #report(damage: Damage, reason: string): DamageError {
    const error = new DamageError({ ...damage, tampering: 'edited' }, reason);
    this.#onEdit(error);
    return error;
  }

  #keyOf(bytes: Uint8Array): string {
    return String.fromCharCode(...this.#segments.sealed.codec.hash.digest(bytes));
  }

  #remember(key: string, { versions, plainBytes }: BlockContent): void {
    this.#known.peekOrLoad(key, () => ({ versions, plainBytes }));
  }
}

/** The index says which versions a block has, and may have been edited instead of the block. */
function isSameContent(known: BlockContent | undefined, { versions, plainBytes }: BlockContent): boolean {
  return (
    known?.plainBytes === plainBytes &&
    known.versions.length === versions.length &&
    known.versions.every((version, i) => version === versions[i])
  );
}

/** `key` is the SHA-256 of the bytes, as text. */
function wholeObject<Described extends Descriptor>(
  { name, descriptor }: ObjectSource<Described>,
  bytes: Uint8Array,
  key: string,
): EncodedObject<Described> {
  if (key === String.fromCharCode(...descriptor.sha256)) return { descriptor, bytes };
  throw new DamageError({ ...descriptor, name }, 'hash mismatch');
}
