// Verifies an unpacked state snapshot against its entries.
//
// A manifest's signature shows only that someone with the signing key wrote the snapshot, and no
// root covers its rows. Without this check, that person could revive a revoked key, lift a legal
// hold or hide a payload, and leave no trace in the log. So every entry and header is read once and
// hashed up to the history digest, and the rows are derived again by the rules of a replay. This is
// several times cheaper than a replay, because it hashes each tree only once and reads no payloads.
//
// A gap (gaps.ts) leaves only the roots of its bundles. Its system events are then taken from the
// snapshot: they must obey the rules and yield the stored rows, but nothing proves that they were
// logged, or that they are all. Callers must say so (the caveat `lost-state`).
//
// The caller must still compare the history digest with a checkpoint.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { getU64, U64_BYTES, viewOf } from '../../../core/base/bytes.ts';
import { concatAll, equalBytes } from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../core/crypto/hash.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { hasHeaderLength, HEADER_WRITER_AT } from '../../../core/protocol/header.ts';
import { EMPTY_VIEW } from '../../../core/protocol/system-events/index.ts';
import { openMemoryStore } from '../../storage/memory.ts';
import { DamageError } from '../../storage/sealed/damage.ts';
import { entriesFooter, type Bundle } from '../../storage/sealed/entries-object.ts';
import {
  decodeBlock,
  type Block,
  type EncodedObject,
  type EntriesDescriptor,
  type VersionRange,
} from '../../storage/sealed/object.ts';
import { keyOf, ROW, split } from '../../storage/segments/layout.ts';
import { type SealedSegment } from '../../storage/segments/types.ts';
import { put, putNumber } from '../../storage/store.ts';
import {
  decodeEntry,
  ENTRY_BYTES,
  ENTRY_INDEX_AT,
  sharedEntries,
  type Entry,
} from '../../../core/trees/history/entry.ts';
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { tileKey } from '../../../core/trees/history/store-layout.ts';
import {
  emptyTile,
  pushHashes,
  pushLeaves,
  storedTile,
  tileHashes,
  type GrowingTile,
} from '../../../core/trees/history/tile.ts';
import { seekKey } from '../balloon-rows.ts';
import { ChainGrouper, LINK_WORDS } from '../chains/batch-chains.ts';
import { headerRunOf, seekRowOf } from '../chains/label-index.ts';
import { loadScope, namedVersions } from '../erasure-scope.ts';
import { tenantIdIn } from '../retention.ts';
import { type StateReader, type StateMachineOptions } from '../state-machine.ts';
import { planSystemEvent, readSystemEvent, readSystemEvents, type SystemRow } from '../system-rows.ts';
import { addRun, openTables, planTables, type SequencedBatch, type Table, type WriterRun } from '../table.ts';
import { invalidSnapshot } from './format.ts';
import { RowComparison } from './rows.ts';
import { assert } from '../../../core/base/errors.ts';
import { gapAt, gapsOf, mergeGaps, splitAtGaps, type Gaps } from '../../storage/sealed/gaps.ts';

export interface VerifyOptions extends Pick<StateMachineOptions, 'store' | 'hash' | 'tables'> {
  /** Whether `readEntries` may return an object with gaps. */
  readonly allowsGaps: boolean;
  /** Returns the object of a segment, local or evicted. The caller vouches for its gaps. */
  readonly readEntries: (segment: SealedSegment) => Promise<EncodedObject<EntriesDescriptor>>;
}

interface Scan extends VerifyOptions {
  readonly state: StateReader;
  readonly rows: RowComparison;
  /** The gaps that the scan has reached. */
  readonly lost: VersionRange[];
}

export interface VerifiedSnapshot {
  readonly batches: number;
  readonly lost: Gaps;
}

/** Consecutive events. */
type Events = Pick<Bundle, 'first' | 'entries' | 'headers'>;

/** A chain is looked up once in each step. A header can have hundreds of links. */
const STEP_EVENTS = 32 * TILE_WIDTH;

/** Throws `invalidSnapshot` if the state contradicts its entries. */
export async function verifySnapshot(state: StateReader, options: VerifyOptions): Promise<VerifiedSnapshot> {
  // First, because the chains are looked up in the index.
  for (const tree of [state.balloon.hyper, state.balloon.index])
    for (const _ of tree.check()) await nextTurn();
  const lost: VersionRange[] = [];
  const rows = new RowComparison(options.store, (version) => gapAt(lost, version) !== undefined);
  const scan = { ...options, state, rows, lost };
  const chains = new ChainCheck(scan);
  const batches = new BatchCheck(scan, await openTables(options.tables, openMemoryStore(), options.hash));
  for await (const events of authenticatedEvents(scan)) {
    if ('headers' in events) {
      chains.add(events);
      await batches.add(events);
    } else {
      assert(options.allowsGaps, 'a segment has a gap that nothing lists');
      lost.push(events);
      await batches.addGap(events);
    }
  }
  batches.endBatch();
  await scan.rows.finish();
  chains.finish();
  return { batches: batches.count, lost: mergeGaps(lost) };
}

/**
 * Yields events and gaps in order, and derives every hash tile. Opening the state has compared the
 * last ones with the digest.
 */
async function* authenticatedEvents({
  state,
  hash,
  rows,
  readEntries,
}: Scan): AsyncGenerator<Events | VersionRange> {
  const { sealed, entries } = state;
  const edge: GrowingTile[] = [];
  const tileAt = (level: number, version: number) =>
    tileKey(level, Math.floor(version / TILE_WIDTH ** (level + 1)));

  function pushRoot(level: number, root: Uint8Array, version: number): void {
    const tile = (edge[level] ??= emptyTile());
    const above = pushHashes(hash, tile, root);
    if (!above) return;
    rows.expect(put(tileAt(level, version), storedTile(tile)));
    edge[level] = emptyTile();
    pushRoot(level + 1, above, version);
  }

  for (const segment of sealed.all()) {
    const object = await readEntries(segment);
    const name = `the segment at version ${segment.first}`;
    const index = decodeIn(object, entriesFooter(sealed.codec, { ...object, name }));
    for (const [from] of split(segment.first, segment.end, TILE_WIDTH))
      pushRoot(1, index.summary(from).root, from);
    const gaps = gapsOf(sealed.codec, object);
    for (const range of splitAtGaps(gaps, segment)) {
      if (gapAt(gaps, range.first)) yield range;
      else
        for (const [first, end] of split(range.first, range.end, STEP_EVENTS)) {
          const bundles = Array.from(split(first, end, TILE_WIDTH), ([from]) =>
            decodeIn(object, index.bundle(from)),
          );
          const headers = bundles.flatMap((bundle) => bundle.headers);
          yield { first, entries: concatAll(bundles.map((bundle) => bundle.entries)), headers };
        }
    }
  }
  for (const [first, end] of split(sealed.end, entries.size, TILE_WIDTH)) {
    const events = { first, entries: entries.entries(first, end), headers: entries.headers(first, end) };
    const tile = emptyTile();
    const root = pushLeaves(hash, tile, events.entries);
    if (root) {
      rows.expect(put(tileAt(0, first), storedTile(tile)));
      pushRoot(1, root, first);
    }
    yield events;
  }
  for (const [level, tile] of edge.entries())
    if (level > 0 && tile.width > 0) rows.expect(put(tileAt(level, entries.size), tileHashes(tile)));
}

/** The object has its expected hash, so reading it again would not help. */
function decodeIn<Value>({ bytes }: EncodedObject, block: Block<Value>): Value {
  try {
    return decodeBlock(block, bytes.subarray(block.offset, block.offset + block.length));
  } catch (error) {
    throw error instanceof DamageError ? invalidSnapshot(error.message) : error;
  }
}

/** Derives the seek rows, and compares the head and length of every chain with the label index. */
class ChainCheck {
  readonly #scan: Scan;
  readonly #grouper: ChainGrouper;
  #heads = 0;

  constructor(scan: Scan) {
    this.#scan = scan;
    this.#grouper = new ChainGrouper(scan.hash);
  }

  add({ first, entries, headers }: Events): void {
    const { rows, state, allowsGaps, lost } = this.#scan;
    const malformed = headers.findIndex((header) => !hasHeaderLength(header));
    if (malformed >= 0) throw invalidSnapshot(`header ${first + malformed} is malformed`);
    const run = headerRunOf(headers, entries);
    const { keys, links, versions } = this.#grouper.group(run, first);
    const view = viewOf(run.bytes);
    const keyAt = (chain: number) => keys.subarray(chain * DIGEST_BYTES, (chain + 1) * DIGEST_BYTES);
    for (let i = 0; i < links.length; i += LINK_WORDS) {
      const at = links[i]!;
      const chain = links[i + 1]!;
      const version = first + links[i + 2]!;
      const position = getU64(view, at);
      const previous = getU64(view, at + U64_BYTES);
      let seek = seekRowOf(position, version, previous);
      // A chain's first row is written with its second link, which may be lost.
      if (allowsGaps && position === 1 && !gapAt(lost, previous)) seek = undefined;
      if (allowsGaps && position === 0 && (state.balloon.index.latest(keyAt(chain))?.count ?? 0) > 1)
        seek = { position, version };
      if (seek) rows.expect(putNumber(seekKey(keyAt(chain), seek.position), seek.version));
      if (version !== versions[chain]) continue;
      const head = state.balloon.index.latest(keyAt(chain));
      if (head && head.version > version) continue;
      if (head?.version !== version || head.count !== position + 1)
        throw invalidSnapshot(`the label index does not match the links of version ${version}`);
      this.#heads += 1;
    }
  }

  finish(): void {
    // Any number of chains may end in a gap.
    if (this.#scan.lost.length === 0 && this.#heads !== this.#scan.state.balloon.index.size)
      throw invalidSnapshot('the label index has a chain head that the log does not contain');
  }
}

/** Derives the rows of system events, erasures and tables. */
class BatchCheck {
  count = 0;
  readonly #scan: Scan;
  readonly #tables: readonly Table[];
  #view = EMPTY_VIEW;
  /** Identifies the current batch, which may continue in the next step. */
  #indexDigest: Uint8Array = new Uint8Array(0);
  #runs: WriterRun[] = [];
  #hasTableRows = false;
  /** The time of the last system event in a gap, until the next entry has confirmed it. */
  #claimedTime = 0;

  constructor(scan: Scan, tables: readonly Table[]) {
    this.#scan = scan;
    this.#tables = tables;
  }

  async add({ first, entries, headers }: Events): Promise<void> {
    for (let from = 0; from < headers.length;) {
      const rest = entries.subarray(from * ENTRY_BYTES);
      const indexDigest = rest.subarray(ENTRY_INDEX_AT, ENTRY_INDEX_AT + DIGEST_BYTES);
      if (!equalBytes(indexDigest, this.#indexDigest)) {
        this.endBatch();
        this.#indexDigest = indexDigest;
        this.count += 1;
      }
      const entry = decodeEntry(rest.subarray(0, ENTRY_BYTES));
      if (!entry) throw invalidSnapshot(`entry ${first + from} is malformed`);
      if (entry.time < this.#claimedTime) throw invalidSnapshot('a lost system event is dated after its gap');
      this.#claimedTime = 0;
      const count = entry.kind === KIND.client ? sharedEntries(rest, 0, Infinity) : 1;
      if (entry.kind === KIND.client) this.#addRuns(first + from, headers.slice(from, from + count));
      else await this.#addSystemEvent(this.#loggedEvent(first + from, entry, headers[from]!));
      from += count;
    }
  }

  async addGap({ first, end }: VersionRange): Promise<void> {
    this.endBatch();
    for await (const event of readSystemEvents(this.#scan.store, first, end)) {
      this.#claimedTime = Math.max(this.#claimedTime, event.time);
      await this.#addSystemEvent(event);
    }
    // The offsets of a gateway count its lost events too.
    if (this.#hasTableRows) this.#scan.rows.ignore('gateway row');
  }

  endBatch(): void {
    if (this.#runs.length > 0) this.#applyTables({ runs: this.#runs, systemEvent: undefined });
    this.#runs = [];
  }

  #addRuns(first: number, headers: readonly Uint8Array[]): void {
    for (let from = 0, to = 1; from < headers.length; from = to++) {
      const header = headers[from]!;
      const end = HEADER_WRITER_AT + 1 + header[HEADER_WRITER_AT]!;
      while (to < headers.length && isSameWriter(header, headers[to]!, end)) to++;
      const writer = String.fromCharCode(...header.subarray(HEADER_WRITER_AT + 1, end));
      addRun(this.#runs, writer, first + from, to - from);
    }
  }

  #loggedEvent(version: number, { kind, time, eventDigest }: Entry, header: Uint8Array): SystemRow {
    const payload = readSystemEvent(this.#scan.store, version)?.payload;
    if (!payload || !equalBytes(this.#scan.hash.digest(payload), eventDigest))
      throw invalidSnapshot(`the system event at version ${version} is missing or modified`);
    return { kind, version, time, tenantId: tenantIdIn(header), payload };
  }

  async #addSystemEvent(event: SystemRow): Promise<void> {
    const { hash, state, rows, lost } = this.#scan;
    const { kind, version, tenantId, payload } = event;
    const earlier = namedVersions(kind, payload).filter((named) => named < version);
    const intact = earlier.filter((named) => !gapAt(lost, named));
    const scope = await loadScope(state.entries, intact, tenantId);
    const { referencedTime } = scope;
    // Whether the erasure covers a lost version depends on that version's header.
    const claimed = earlier.filter(
      (named) => gapAt(lost, named) && state.payloads.erasedBy(named) === version,
    );
    const covered = [...scope.covered, ...claimed];
    const systemEvent = planSystemEvent(hash, event, this.#view, () => referencedTime);
    if (typeof systemEvent === 'string') throw invalidSnapshot(systemEvent);
    this.#view = systemEvent.view;
    for (const write of systemEvent.writes) rows.expect(write);
    this.#applyTables({ runs: [], systemEvent });
    // The first erasure counts. A row that falsely names an earlier one remains as a surplus.
    for (const erased of covered)
      if ((state.payloads.erasedBy(erased) ?? version) >= version)
        rows.expect(putNumber(keyOf(ROW.erased, erased), version));
  }

  #applyTables(batch: SequencedBatch): void {
    const { writes, commit } = planTables(this.#tables, batch);
    for (const write of writes) this.#scan.rows.expect(write);
    this.#hasTableRows ||= writes.length > 0;
    commit();
  }
}

function isSameWriter(a: Uint8Array, b: Uint8Array, end: number): boolean {
  for (let at = HEADER_WRITER_AT; at < end; at++) if (a[at] !== b[at]) return false;
  return true;
}
