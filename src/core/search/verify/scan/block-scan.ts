// Runs a sieve on the stored blocks of a range, which the node cannot be trusted to have sent
// whole. Every event starts as a candidate. It is excluded only once its entry is proven, and its
// header, payload, tenant and label names match that entry. So a payload block that is missing or
// forged costs time, but hides nothing: its events are then requested and verified one by one.
//
// A candidate that is in a block is handed back with its proven entry, in the encoding of a page.
// The caller verifies the rest of it like any listed event, and so need not request it again.
import { ByteReader, ByteWriter, tryDecode } from '../../../base/bytes.ts';
import { QedError } from '../../../base/errors.ts';
import { decodeJson, encodeHex, equalBytes } from '../../../crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../../crypto/hash.ts';
import { KIND } from '../../../protocol/entry-kinds.ts';
import {
  DERIVED_LABELS_MAX,
  HEADER_STORED_AT,
  HEADER_TENANT_AT,
  HEADER_WRITER_AT,
  LINK_BYTES,
} from '../../../protocol/header.ts';
import { labelDigest, LABEL_DIGEST_BYTES, LABELS_MAX } from '../../../protocol/labels.ts';
import { writeMembers } from '../../../protocol/proofs/page-events.ts';
import { guarded, malformed } from '../../../protocol/proofs/proof.ts';
import { createTenantCache, type TenantOf } from '../../../protocol/tenant-cache.ts';
import { blind, isTenantName, TENANT_ID_BYTES, tenantIdOf, type Tenant } from '../../../protocol/tenant.ts';
import { compileSieve, type Sieve } from '../../sieve.ts';
import { PackedRun } from '../../../protocol/blocks/entry-block.ts';
import { type RawBlock } from '../../../protocol/blocks/raw-block.ts';
import { readStoredRange, type StoredRange } from '../../../protocol/blocks/stored-range.ts';
import { ENTRY_BYTES, ENTRY_KIND_AT } from '../../../trees/history/entry.ts';
import { leafHashesTo } from '../../../trees/history/merkle.ts';
import { checkInclusions } from '../../../trees/history/verify.ts';
import { isStrings } from '../../../base/json.ts';

/** The input of a scan. It is plain data, so that it can be sent to a thread. */
export interface ScanJob {
  /** The response for the versions [first, end). It may have only a prefix of those versions. */
  readonly bytes: Uint8Array;
  readonly first: number;
  readonly end: number;
  /** The size and root of the verified tree. */
  readonly size: number;
  readonly root: Uint8Array;
  /** An empty sieve lets every event pass. */
  readonly sieve: Sieve;
  /** No further candidate is handed back once those so far have this many bytes. */
  readonly keptBytesMax: number;
  /** The tenant secret, if the log has one. */
  readonly secret: Uint8Array | undefined;
  /** The tenant in scope: '' for the default one, and undefined for all. */
  readonly tenant: string | undefined;
}

/**
 * The result for an event: it must be evaluated, is proven not to match, or is proven to belong to
 * another tenant. A kept event is a candidate that is in `kept`.
 */
export const MARK = { candidate: 0, excluded: 1, foreign: 2, kept: 3 } as const;

/** Candidates are handed back in parts, each for an aligned span of this many versions. */
export const PART_VERSIONS = 1_024;

export interface ScanResult {
  /** The `MARK` of each event, indexed from the job's first version. */
  readonly marks: Uint8Array;
  readonly kept: readonly KeptPart[];
}

export interface KeptPart {
  /** The number of the part: its first version, divided by `PART_VERSIONS`. */
  readonly part: number;
  /** Compact events, in no order. Only their versions, entries and headers are proven. */
  readonly bytes: Uint8Array;
}

/** Marks each event of the response. Rejects unless the entries are in the tree. */
export type ScanBlocks = (job: ScanJob) => Promise<ScanResult>;

const LABEL_SLOTS = 2 ** 16;
const CACHED_LABEL_CHARS_MAX = 128;

/** Remembers tenants and labels across ranges, because most of them repeat. */
export class NameCache {
  readonly hash: Hash;
  readonly #labels = new Array<string | undefined>(LABEL_SLOTS).fill(undefined);
  readonly #owners = new Array<Tenant | undefined>(LABEL_SLOTS).fill(undefined);
  readonly #digests = new Uint8Array(LABEL_SLOTS * LABEL_DIGEST_BYTES);
  #tenants: { readonly secret: string | undefined; readonly tenantOf: TenantOf } | undefined;

  constructor(hash: Hash) {
    this.hash = hash;
  }

  tenantsOf(secret: Uint8Array | undefined): TenantOf {
    const key = secret && encodeHex(secret);
    if (!this.#tenants || this.#tenants.secret !== key)
      this.#tenants = { secret: key, tenantOf: createTenantCache(this.hash, () => secret) };
    return this.#tenants.tenantOf;
  }

  /** True if the header has the digest of this label at offset `at`. */
  hasLabel(header: Uint8Array, at: number, label: string, tenant: Tenant | undefined): boolean {
    const slot = 256 * header[at]! + header[at + 1]!;
    const start = slot * LABEL_DIGEST_BYTES;
    if (this.#labels[slot] === label && this.#owners[slot] === tenant)
      return isSame(header, at, this.#digests, start, LABEL_DIGEST_BYTES);
    const digest = header.subarray(at, at + LABEL_DIGEST_BYTES);
    if (!equalBytes(labelDigest(this.hash, label, tenant), digest)) return false;
    if (label.length <= CACHED_LABEL_CHARS_MAX) {
      this.#labels[slot] = label;
      this.#owners[slot] = tenant;
      this.#digests.set(digest, start);
    }
    return true;
  }
}

/**
 * The scan of one response. The caller inflates the blocks, which a browser can only do
 * asynchronously.
 */
export class BlockScan {
  readonly blocks: readonly RawBlock[];
  readonly #marks: Uint8Array;
  readonly #kept = new Map<number, ByteWriter>();
  #keptBytes = 0;
  readonly #job: ScanJob;
  readonly #names: NameCache;
  readonly #decode: (bytes: Uint8Array) => string;
  readonly #passes: (text: string) => boolean;
  readonly #tenantOf: TenantOf;
  readonly #entries: Uint8Array;
  readonly #headers: Uint8Array[] = [];
  readonly #digest = new Uint8Array(DIGEST_BYTES);

  /** Throws unless the entries are in the tree. `decode` reads Latin-1 or UTF-8. */
  constructor(job: ScanJob, names: NameCache, decode: (bytes: Uint8Array) => string) {
    const reader = new ByteReader(job.bytes, (reason) =>
      malformed('a range of blocks', `cannot be decoded: ${reason}`),
    );
    const range = readStoredRange(reader, job.first, job.end);
    this.blocks = range.payloads;
    this.#marks = new Uint8Array(range.end - range.first).fill(MARK.candidate);
    this.#job = job;
    this.#names = names;
    this.#decode = decode;
    this.#passes = compileSieve(job.sieve);
    this.#tenantOf = names.tenantsOf(job.secret);
    this.#entries = new Uint8Array(this.#marks.length * ENTRY_BYTES);
    guarded(() => this.#unpack(range));
    this.#checkEntries(range);
  }

  /** Marks the events of a block. `plain` is undefined if it could not be inflated. */
  add({ versions }: RawBlock, plain: Uint8Array | undefined): void {
    const rows = plain && splitBlock(plain, versions.length);
    if (!rows) return;
    const { first, sieve, tenant: scope } = this.#job;
    const mayPass = sieve.length > 0 && this.#passes(this.#decode(plain));
    for (let row = 0; row < versions.length; row++) {
      const i = versions[row]! - first;
      const payload = rows.payloads[row]!;
      const names = rows.names[row];
      if (this.#marks[i] !== MARK.candidate || !isNames(names)) continue;
      const isForeign = scope !== undefined && names[0] !== scope;
      const isCandidate =
        !isForeign &&
        (sieve.length === 0 || (mayPass && this.#passes(`${this.#decode(payload)}\n${names.join('\n')}`)));
      if (isCandidate) this.#keep(i, payload, names);
      else if (this.#isAuthentic(i, payload, names))
        this.#marks[i] = isForeign ? MARK.foreign : MARK.excluded;
    }
  }

  result(): ScanResult {
    const kept = Array.from(this.#kept, ([part, out]) => ({ part, bytes: out.finish() }));
    return { marks: this.#marks, kept };
  }

  /** Hands back a candidate. System events are always requested: they have further checks. */
  #keep(i: number, payload: Uint8Array, names: Names): void {
    const { first, keptBytesMax } = this.#job;
    const labels = names.slice(1);
    const entry = this.#entries.subarray(i * ENTRY_BYTES, (i + 1) * ENTRY_BYTES);
    const fits = this.#keptBytes < keptBytesMax && labels.length <= LABELS_MAX + DERIVED_LABELS_MAX;
    if (!fits || !this.#isStoredClientEvent(i)) return;
    const part = Math.floor((first + i) / PART_VERSIONS);
    const out = this.#kept.get(part) ?? new ByteWriter();
    this.#kept.set(part, out);
    const start = out.offset;
    const members = { header: this.#headers[i], payload, labels, tenant: this.#tenantIn(names) };
    writeMembers(out.u64(first + i).bytes(entry), members);
    this.#keptBytes += out.offset - start;
    this.#marks[i] = MARK.kept;
  }

  #isStoredClientEvent(i: number): boolean {
    const kind = this.#entries[i * ENTRY_BYTES + ENTRY_KIND_AT];
    return kind === KIND.client && this.#headers[i]![HEADER_STORED_AT] === 1;
  }

  #tenantIn([name]: Names): Tenant | undefined {
    return name !== '' && isTenantName(name) ? this.#tenantOf(name) : undefined;
  }

  /**
   * Unpacks the entries and headers. Each entry is rebuilt with the hash of its header, so proving
   * the entry proves both.
   */
  #unpack({ first, runs }: StoredRange): void {
    for (const packed of runs) {
      const run = new PackedRun(this.#names.hash, packed.bytes, packed.first, packed.end);
      for (let version = run.first; version < run.end; version++) {
        run.copyEntry(version, this.#entries, (version - first) * ENTRY_BYTES);
        this.#headers.push(run.header(version));
      }
    }
  }

  #checkEntries({ first, end, history }: StoredRange): void {
    const { hash } = this.#names;
    const { size, root } = this.#job;
    const hashes = new ArrayBuffer((end - first) * DIGEST_BYTES);
    leafHashesTo(hash, this.#entries, new Uint8Array(hashes), 0);
    const leaves = this.#headers.map((_, i) => ({
      version: first + i,
      leaf: new Uint8Array(hashes, i * DIGEST_BYTES, DIGEST_BYTES),
    }));
    if (!checkInclusions(hash, leaves, size, history, root))
      throw new QedError(
        'history-mismatch',
        `the entries from version ${first} do not match the signed root of size ${size}`,
      );
  }

  /** True if these are the payload and all names of a stored client event. */
  #isAuthentic(i: number, payload: Uint8Array, names: Names): boolean {
    const { hash } = this.#names;
    const header = this.#headers[i]!;
    const entryAt = i * ENTRY_BYTES;
    if (!this.#isStoredClientEvent(i)) return false;
    const tenant = this.#tenantIn(names);
    if ((tenant?.name ?? '') !== names[0]) return false;
    if (!isSame(header, HEADER_TENANT_AT, tenantIdOf(tenant), 0, TENANT_ID_BYTES)) return false;
    hash.digestTo(payload, this.#digest, 0);
    if (!isSame(this.#entries, entryAt, blind(hash, this.#digest, tenant), 0, DIGEST_BYTES)) return false;
    let at = HEADER_WRITER_AT + 1 + header[HEADER_WRITER_AT]! + LINK_BYTES;
    let next = 1;
    for (let list = 0; list < 2; list++)
      for (let left = header[at++] ?? 0; left > 0; left--, at += LABEL_DIGEST_BYTES + LINK_BYTES) {
        const label = names[next++];
        if (label === undefined || !this.#names.hasLabel(header, at, label, tenant)) return false;
      }
    return at === header.length;
  }
}

/** An event's names: the tenant, or '' for the default one, and then the labels. */
type Names = readonly [string, ...string[]];

function isNames(value: unknown): value is Names {
  return isStrings(value) && value.length > 0;
}

function splitBlock(plain: Uint8Array, count: number) {
  return tryDecode(plain, (reader) => {
    const payloads: Uint8Array[] = [];
    while (payloads.length < count) payloads.push(reader.bytes(reader.varint()));
    const names: unknown = decodeJson(reader.rest());
    return { payloads, names: Array.isArray(names) ? (names as unknown[]) : [] };
  });
}

function isSame(a: Uint8Array, aAt: number, b: Uint8Array, bAt: number, length: number): boolean {
  for (let i = 0; i < length; i++) if (a[aAt + i] !== b[bAt + i]) return false;
  return true;
}

/** Scans blocks with only web APIs, so it runs on any platform. */
export function portableScan(hash: Hash): ScanBlocks {
  const names = new NameCache(hash);
  const decoder = new TextDecoder();
  return async (job) => {
    const scan = new BlockScan(job, names, (bytes) => decoder.decode(bytes));
    for (const block of scan.blocks)
      scan.add(block, block.isCompressed ? await inflate(block).catch(() => undefined) : block.bytes);
    return scan.result();
  };
}

/**
 * The size of each input to the decompressor. A stream inflates each input at once, to as much as a
 * thousand times its size.
 */
const INFLATE_INPUT_BYTES = 8 * 1024;

/** Inflates a block. Rejects as soon as the output exceeds the declared size. */
async function inflate({ bytes, plainBytes }: RawBlock): Promise<Uint8Array> {
  const { readable, writable } = new DecompressionStream('deflate-raw');
  const reader = readable.getReader();
  const writer = writable.getWriter();
  const plain = new Uint8Array(plainBytes);
  async function feed(): Promise<void> {
    for (let at = 0; at < bytes.length; at += INFLATE_INPUT_BYTES)
      await writer.write(bytes.slice(at, at + INFLATE_INPUT_BYTES));
    await writer.close();
  }
  // The reader reports the same error.
  feed().catch(() => undefined);
  for (let length = 0; ;) {
    const { done, value } = (await reader.read()) as { done: boolean; value: Uint8Array };
    if (done) return plain;
    if (length + value.length > plainBytes) {
      await reader.cancel();
      throw new Error('the block is larger than declared');
    }
    plain.set(value, length);
    length += value.length;
  }
}
