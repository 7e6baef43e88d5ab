// Divides events among the groups of a file, in bounded memory whatever writers send.
//
// A search pays for the groups that it opens, so tenants get groups of their own. But a group for
// each of thousands of small tenants would make a search of all tenants slow. So a tenant starts in
// a shared group, and leaves it before it has added more than a small quota.
import { PAGE_CHARS } from '../dictionary.ts';
import { encodeFile, sizeOfSections, type EncodedGroup } from '../format.ts';
import { LookupKey } from './distinct-values.ts';
import { GroupWriter, memoryOf } from './group-writer.ts';
import { extentOf, parseRow, type ParsedRow } from './parse-row.ts';
import { type Checkpoint, type Row } from '../question.ts';
import { Splitter } from './splitter.ts';

export interface BuildLimits {
  /** The memory of all unfinished groups. It also bounds the memory of a query. */
  readonly memoryBytes: number;
  /** The memory that a tenant may take in the shared groups of a file, before its quota grows. */
  readonly sharedBytes: number;
  /** Once the finished groups are this large, the file is full. */
  readonly fileBytes: number;
  /** A larger payload is opaque. This bounds the time to test one value. */
  readonly payloadBytes: number;
  /** The columns that one tenant may add to a group. Its events that need more are opaque. */
  readonly tenantColumns: number;
  /** The size of a dictionary page. */
  readonly pageChars: number;
}

const LIMITS: BuildLimits = {
  memoryBytes: 48 * 2 ** 20,
  sharedBytes: 2 ** 20,
  fileBytes: 48 * 2 ** 20,
  payloadBytes: 64 * 1024,
  tenantColumns: 4_096,
  pageChars: PAGE_CHARS,
};

/** A group is full at these sizes, so that rows and columns have 16-bit numbers. */
const GROUP_ROWS = 65_536;
const GROUP_COLUMNS = 16_384;
/**
 * A quota grows by `sharedBytes` with so many rows, up to this multiple. Thousands of ordinary
 * events then fit, but few expensive ones.
 */
const QUOTA_GROWTH_ROWS = 1_024;
const QUOTA_GROWTH_MAX = 4;

/**
 * Takes rows, which must ascend by version, until the file is full. The result has every row that
 * was taken, and does not depend on any label rules.
 */
export function buildColumns(
  seed: number,
  rows: Iterable<Row>,
  checkpoint: Checkpoint = () => undefined,
  otherLimits: Partial<BuildLimits> = {},
): Uint8Array {
  const limits = { ...LIMITS, ...otherLimits };
  const file = new FileBuilder(limits, checkpoint);
  for (const row of rows) {
    checkpoint();
    file.add(parseRow(row, limits.payloadBytes));
    if (file.isFull()) break;
  }
  return encodeFile(seed, file.finish());
}

/** The owner of the group that tenants share. The owner of any other is a tenant's id. */
const SHARED = 'shared';

class FileBuilder {
  readonly #limits: BuildLimits;
  readonly #checkpoint: Checkpoint;
  readonly #lookupKey = new LookupKey();
  /** The groups that still take rows, by their owner, and their total memory. */
  readonly #open = new Map<string, Splitter>();
  #openBytes = 0;
  readonly #finished: EncodedGroup[] = [];
  #finishedBytes = 0;
  /** Each tenant's rows so far, and the memory that they took. */
  readonly #usage = new Map<string, { readonly rows: number; readonly bytes: number }>();

  constructor(limits: BuildLimits, checkpoint: Checkpoint) {
    this.#limits = limits;
    this.#checkpoint = checkpoint;
  }

  isFull(): boolean {
    return this.#finishedBytes >= this.#limits.fileBytes;
  }

  add(parsed: ParsedRow): void {
    const { tenantId } = parsed;
    const used = this.#usage.get(tenantId) ?? { rows: 0, bytes: 0 };
    const quota = this.#limits.sharedBytes * Math.min(QUOTA_GROWTH_MAX, 1 + used.rows / QUOTA_GROWTH_ROWS);
    const mayShare = !this.#open.has(tenantId) && used.bytes + memoryOf(extentOf(parsed)) <= quota;
    const owner = mayShare ? SHARED : tenantId;
    const splitter = this.#open.get(owner) ?? this.#openGroup(owner);
    const { writer } = splitter;

    const bytesBefore = writer.memoryBytes;
    splitter.add(parsed);
    const addedBytes = writer.memoryBytes - bytesBefore;
    this.#usage.set(tenantId, { rows: used.rows + 1, bytes: used.bytes + addedBytes });
    this.#openBytes += addedBytes;

    if (writer.rowCount === GROUP_ROWS || writer.columnCount >= GROUP_COLUMNS) this.#finishGroup(owner);
    while (this.#openBytes > this.#limits.memoryBytes) this.#finishGroup(this.#ownerOfLargest());
  }

  /** In the order of their first versions. */
  finish(): EncodedGroup[] {
    for (const owner of this.#open.keys()) this.#finishGroup(owner);
    return this.#finished.sort((a, b) => a.summary.first - b.summary.first);
  }

  /** A tenant that is alone in the shared group takes it over, so that its rows stay together. */
  #openGroup(owner: string): Splitter {
    let splitter = this.#open.get(SHARED);
    if (splitter?.writer.onlyTenant === owner) this.#open.delete(SHARED);
    else {
      splitter = new Splitter(new GroupWriter(this.#lookupKey), this.#limits.tenantColumns);
      this.#openBytes += splitter.writer.memoryBytes;
    }
    this.#open.set(owner, splitter);
    return splitter;
  }

  #ownerOfLargest(): string {
    let largest = { owner: SHARED, bytes: 0 };
    for (const [owner, { writer }] of this.#open)
      if (writer.memoryBytes > largest.bytes) largest = { owner, bytes: writer.memoryBytes };
    return largest.owner;
  }

  #finishGroup(owner: string): void {
    const { writer } = this.#open.get(owner)!;
    this.#open.delete(owner);
    this.#openBytes -= writer.memoryBytes;
    const group = writer.encode(this.#limits.pageChars, this.#checkpoint);
    this.#finished.push(group);
    this.#finishedBytes += sizeOfSections(group.sections);
  }
}
