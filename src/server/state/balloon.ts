// The balloon: three trees as one deterministic state machine that advances one batch at a time.
// The same records give the same bytes on every node, because it reads no clock, accesses the disk
// only through the given reader, and signs nothing.
//
// `plan` returns the snapshot after a record and everything that must be written, without changing
// anything. `commit` then makes it the current state. Every query is served from the last
// committed state, even between the two calls.
//
// Each proof is verified before it is returned, so the server detects modified data
// (`store-corrupt`) before a client does.
import { concatAll, equalBytes } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../core/crypto/hash.ts';
import { assert, QedError } from '../../core/base/errors.ts';
import { memoryBudget } from '../../core/base/memory/budget.ts';
import { appendEntries, type History, type Appended } from '../../core/trees/history/append.ts';
import {
  decodeEntry,
  encodeEntries,
  encodeEntry,
  ENTRY_BYTES,
  type Entry,
} from '../../core/trees/history/entry.ts';
import { isTileWrite, type HistoryReader, type Write } from '../../core/trees/history/store-layout.ts';
import {
  consistencyProof,
  entryAt,
  inclusionProof,
  inclusionsProof,
  rootAt,
  type HistoryView,
  historyCache,
} from '../../core/trees/history/reader.ts';
import { checkConsistency, checkInclusion } from '../../core/trees/history/verify.ts';
import { leafHash } from '../../core/trees/history/merkle.ts';
import { checkPosition } from '../../core/trees/history/position.ts';
import type { HyperTree } from '../../core/trees/hyper/tree.ts';
import { keysQuery, leavesOf } from '../../core/trees/hyper/multiproof.ts';
import {
  type IncrementalProof,
  type MembershipProof,
  type Snapshot,
} from '../../core/protocol/proofs/proof.ts';
import {
  checkEventsQuery,
  checkMemberships,
  loggedAmong,
  type MembershipsProof,
} from '../../core/protocol/proofs/multiproof.ts';
import { checkMembership } from '../../core/protocol/proofs/verify.ts';
import { encodeState, readState, seekKey, STATE_KEY } from './balloon-rows.ts';
import {
  checkBatch,
  checkEncoded,
  NO_BATCH,
  type Batch,
  type EncodedBatch,
  type LastBatch,
} from './batch.ts';
import { hashHeaders } from './concatenated-headers.ts';
import { headerRunOf, type LabelIndex, type HeaderRun, type SeekRow } from './chains/label-index.ts';
import { checkDigest } from '../../core/protocol/arguments.ts';
import { corrupt, put, putNumber, readNumber } from '../storage/store.ts';

export interface Plan {
  readonly snapshot: Snapshot;
  readonly versionFirst: number;
  /** The new entries. Store them, `headers` and `writes` in one atomic step before `commit`. */
  readonly entries: Uint8Array;
  readonly headers: HeaderRun;
  readonly writes: readonly Write[];
  readonly state: State;
}

export interface AuditedSnapshot {
  readonly snapshot: Snapshot;
  readonly audit: readonly Uint8Array[];
}

interface State {
  readonly history: History;
  /** Undefined while the log is empty. */
  readonly snapshot: Snapshot | undefined;
  readonly appliedIndex: number;
}

/** Reads and proves the committed state of the three trees. */
export type TreeReader = Pick<
  Balloon,
  | 'size'
  | 'appliedIndex'
  | 'snapshot'
  | 'hyper'
  | 'index'
  | 'view'
  | 'seek'
  | 'firstVersion'
  | 'membership'
  | 'memberships'
  | 'incremental'
  | 'snapshotAt'
  | 'entry'
  | 'checkVersion'
  | 'current'
>;

export class Balloon {
  readonly #hash: Hash;
  readonly #reader: HistoryReader;
  readonly #hyper: HyperTree;
  readonly #index: LabelIndex;
  readonly #cache = historyCache(memoryBudget().historyTiles);
  #state: State;
  #planned: State | undefined;

  /** Opens the log in a view, with the hyper tree and label index of its entries. */
  constructor(view: HistoryView, hyper: HyperTree, index: LabelIndex) {
    const { hash, history, reader } = view;
    this.#hash = hash;
    this.#reader = reader;
    this.#hyper = hyper;
    this.#index = index;
    const version = history.size - 1;
    const snapshot =
      version < 0 ? undefined : { version, historyDigest: history.root, ...readEntry(view, version) };
    this.#state = { history, snapshot, appliedIndex: readState(reader).appliedIndex };
    // If the last entry completes a bundle, nothing has verified it yet. `snapshotAt` does.
    if (snapshot) this.snapshotAt(version);
  }

  get size(): number {
    return this.#state.history.size;
  }

  /** Index of the last applied record, or 0 if there is none. */
  get appliedIndex(): number {
    return this.#state.appliedIndex;
  }

  /** The current snapshot, or undefined while the log is empty. */
  get snapshot(): Snapshot | undefined {
    return this.#state.snapshot;
  }

  get hyper(): Pick<HyperTree, 'size' | 'allocatedBytes' | 'check'> {
    return this.#hyper;
  }

  get index(): Pick<HyperTree, 'size' | 'allocatedBytes' | 'latest' | 'prune' | 'check'> {
    return this.#index.tree;
  }

  /** The version at a position of a chain, which must be a multiple of SEEK_INTERVAL. */
  seek(key: Uint8Array, position: number): number {
    const version = readNumber(this.#reader, seekKey(key, position));
    if (version === undefined || version >= this.size)
      throw corrupt(`position ${position} of a chain is missing`);
    return version;
  }

  /** The history tree of the current state. */
  get view(): HistoryView {
    return { hash: this.#hash, history: this.#state.history, reader: this.#reader, cache: this.#cache };
  }

  /** Computes the result of a batch. Call `commit` or `discard` before the next `plan`. */
  plan(batch: Batch): Plan {
    checkBatch(batch, this.#last());
    const { index, time, eventDigests, headers: run } = batch;
    return this.#discardOnError(() => {
      const hyperDigest = this.#hyper.stage(eventDigests, this.size);
      const { indexDigest, seeks } = this.#index.assign(run, this.size);
      const kind = run.kinds[0]!;
      const headerDigests = hashHeaders(this.#hash, run);
      const entries = encodeEntries({ time, hyperDigest, indexDigest, kind, eventDigests, headerDigests });
      return this.#planEntries(index, { entries, headers: run }, seeks);
    });
  }

  /**
   * Plans several encoded batches with well-formed headers. Checks every link, but only the roots
   * after the last batch.
   */
  planEncoded(batches: readonly EncodedBatch[], appended?: Appended): Plan {
    const entries = concatAll(batches.map((batch) => batch.entries));
    const headers = batches.flatMap((batch) => batch.headers);
    const run = headerRunOf(headers, entries);
    const eventDigests = digestsOf(entries);
    checkEncoded(batches, { eventDigests, headerDigests: hashHeaders(this.#hash, run) }, this.#last());
    const last = decodeEntry(entries.subarray(-ENTRY_BYTES))!;
    const subject = `the batch from version ${this.size}`;
    return this.#discardOnError(() => {
      if (!equalBytes(this.#hyper.stage(eventDigests, this.size), last.hyperDigest))
        throw new QedError('hyper-mismatch', `${subject} has a hyper digest that does not match its entries`);
      const linked = this.#index.check(run, this.size);
      if ('mismatch' in linked)
        throw new QedError('index-mismatch', `version ${linked.mismatch.version} has a wrong link`);
      if (!equalBytes(linked.indexDigest, last.indexDigest))
        throw new QedError(
          'index-mismatch',
          `${subject} has an index digest that does not match its headers`,
        );
      return this.#planEntries(batches.at(-1)!.index, { entries, headers: run }, linked.seeks, appended);
    });
  }

  #discardOnError(plan: () => Plan): Plan {
    assert(this.#planned === undefined, 'the last plan was neither committed nor discarded');
    try {
      return plan();
    } catch (error) {
      for (const tree of [this.#hyper, this.#index]) if (tree.isStaged) tree.discard();
      throw error;
    }
  }

  #last(): LastBatch {
    const { time, version } = this.#state.snapshot ?? NO_BATCH;
    return { time, version, index: this.appliedIndex };
  }

  /** The batches must already be staged in the hyper tree and the label index. */
  #planEntries(
    appliedIndex: number,
    { entries, headers }: Pick<Plan, 'entries' | 'headers'>,
    seeks: readonly SeekRow[],
    appended?: Appended,
  ): Plan {
    const versionFirst = this.size;
    const { history, writes } = appended ?? appendEntries(this.#hash, this.#state.history, entries);
    const last = decodeEntry(entries.subarray(-ENTRY_BYTES))!;
    const snapshot: Snapshot = { version: history.size - 1, historyDigest: history.root, ...last };
    const state = { history, snapshot, appliedIndex };
    const rows = this.#reader.entries ? writes.filter(isTileWrite) : [...writes];
    for (const { key, position, version } of seeks) rows.push(putNumber(seekKey(key, position), version));
    rows.push(stateRow(state));
    this.#planned = state;
    return { snapshot, versionFirst, entries, headers, writes: rows, state };
  }

  /** Makes the last plan the current state. */
  commit(plan: Plan): void {
    assert(plan.state === this.#planned, 'a plan other than the last one was committed to the balloon');
    this.#hyper.commit();
    this.#index.commit();
    this.#state = plan.state;
    this.#planned = undefined;
  }

  /** Sets the index of the last batch, and returns the writes that store it. */
  renumber(appliedIndex: number): readonly Write[] {
    if (this.size === 0) return [];
    this.#state = { ...this.#state, appliedIndex };
    return [stateRow(this.#state)];
  }

  /** Discards the last plan. */
  discard(): void {
    this.#hyper.discard();
    this.#index.discard();
    this.#planned = undefined;
  }

  /** The version that logged the digest first, without a proof; undefined if none did. */
  firstVersion(eventDigest: Uint8Array): number | undefined {
    return this.#hyper.versionOf(eventDigest);
  }

  /** Proves whether an event is in the log. Also returns the snapshot that the proof refers to. */
  membership(eventDigest: Uint8Array): { proof: MembershipProof; snapshot: Snapshot } {
    checkDigest(eventDigest);
    const snapshot = this.current();
    const { version, path, leaf } = this.#hyper.prove(eventDigest);
    const hyper = { path, leaf: leaf && { eventDigest: leaf.key, version: leaf.version } };
    const absent = { eventDigest, exists: false, version: null, hyper, entry: null, history: null };
    const proof =
      version === null ? absent : { ...absent, exists: true, version, ...this.#presence(version) };
    selfVerify(`the membership of an event at version ${String(version)}`, () =>
      checkMembership(proof, eventDigest, snapshot, this.#hash),
    );
    return { proof, snapshot };
  }

  /** Proves for many events at once whether they are in the log. */
  memberships(eventDigests: readonly Uint8Array[]): { proof: MembershipsProof; snapshot: Snapshot } {
    checkEventsQuery(eventDigests);
    const snapshot = this.current();
    const tree = this.#hyper.prune(keysQuery(eventDigests));
    const logged = loggedAmong(eventDigests, leavesOf(tree));
    const proof = { tree, ...this.#entriesAt(logged.map(({ version }) => version)) };
    selfVerify(`the membership of ${eventDigests.length} events`, () =>
      checkMemberships(proof, eventDigests, snapshot, this.#hash),
    );
    return { proof, snapshot };
  }

  /** Proves that the log at version `end` contains the log at version `start`. */
  incremental(start: number, end: number): IncrementalProof {
    this.checkVersion(start);
    this.checkVersion(end);
    if (start > end)
      throw new QedError('range-reversed', `start version ${start} is greater than end version ${end}`);
    return {
      start,
      end,
      hashes: this.#consistency(start, this.#rootAfter(start), end, this.#rootAfter(end)),
    };
  }

  /**
   * The snapshot of the batch that ends with `version`, with its audit proof. The check that the
   * proof leads from the entry to the root detects corruption in everything that was read. The
   * current snapshot was computed from its record, so its root needs no further proof.
   */
  snapshotAt(version: number): AuditedSnapshot {
    this.checkVersion(version);
    const current = this.current();
    const snapshot = version === current.version ? current : this.#readSnapshot(version);
    return { snapshot, audit: this.#inclusion(snapshot, version, snapshot) };
  }

  #readSnapshot(version: number): Snapshot {
    return { version, historyDigest: this.#rootAfter(version), ...readEntry(this.view, version) };
  }

  /**
   * The history digest of the log that ended with `version`. It is computed from stored tiles, and
   * a corrupt tile gives a wrong digest together with proofs that match it. Signing that would
   * create a second history. So the digest must also be consistent with the current one.
   */
  #rootAfter(version: number): Uint8Array {
    const root = rootAt(this.view, version + 1);
    this.#consistency(version, root, this.size - 1, this.#state.history.root);
    return root;
  }

  /** A verified consistency proof. */
  #consistency(start: number, startRoot: Uint8Array, end: number, endRoot: Uint8Array): Uint8Array[] {
    const hashes = consistencyProof(this.view, start + 1, end + 1);
    if (checkConsistency(this.#hash, start + 1, startRoot, end + 1, endRoot, hashes)) return hashes;
    throw corrupt(`tiles are inconsistent between versions ${start} and ${end}`);
  }

  /** A verified inclusion proof. */
  #inclusion(entry: Entry, version: number, within: Snapshot): Uint8Array[] {
    const size = within.version + 1;
    const proof = inclusionProof(this.view, version, size);
    const leaf = leafHash(this.#hash, encodeEntry(entry));
    if (checkInclusion(this.#hash, leaf, version, size, proof, within.historyDigest)) return proof;
    throw corrupt(`entry ${version} does not match the history digest of size ${size}`);
  }

  /** Returns the entry at a version after checking that it is in the history tree. */
  entry(version: number): Entry {
    this.checkVersion(version);
    const entry = readEntry(this.view, version);
    this.#inclusion(entry, version, this.current());
    return entry;
  }

  /** Throws if the log has not reached this version. */
  checkVersion(version: number): void {
    checkPosition('version', version);
    const last = this.current().version;
    if (version > last)
      throw new QedError('version-unknown', `the log ends at version ${last}, before ${version}`);
  }

  /** Throws while the log is empty. */
  current(): Snapshot {
    const { snapshot } = this.#state;
    if (snapshot === undefined)
      throw new QedError('log-empty', 'the log holds no event yet', { hint: 'Add one first.' });
    return snapshot;
  }

  #presence(version: number): Pick<MembershipProof, 'entry' | 'history'> {
    const { hyperDigest, time, indexDigest, headerDigest, kind } = readEntry(this.view, version);
    return {
      entry: { hyperDigest, time, indexDigest, headerDigest, kind },
      history: inclusionProof(this.view, version, this.size),
    };
  }

  /** The entries at these versions, which must be newest first, with one proof for all. */
  #entriesAt(versions: readonly number[]): Pick<MembershipsProof, 'events' | 'history'> {
    const events = versions.map((version) => ({ version, ...readEntry(this.view, version) }));
    return { events, history: inclusionsProof(this.view, versions.toReversed()) };
  }
}

function stateRow({ appliedIndex, history: { size, root } }: State): Write {
  return put(STATE_KEY, encodeState({ appliedIndex, size, root }));
}

/** The event digests of entries, concatenated. */
export function digestsOf(entries: Uint8Array): Uint8Array {
  const digests = new Uint8Array((entries.length / ENTRY_BYTES) * DIGEST_BYTES);
  for (let at = 0, to = 0; at < entries.length; at += ENTRY_BYTES, to += DIGEST_BYTES)
    digests.set(entries.subarray(at, at + DIGEST_BYTES), to);
  return digests;
}

export function readEntry(view: HistoryView, version: number): Entry {
  const entry = decodeEntry(entryAt(view, version));
  if (entry === undefined) throw corrupt(`entry ${version} cannot be read`);
  return entry;
}

/** Verifies a locally generated proof. A failure means that the store is corrupt. */
function selfVerify(what: string, check: () => void): void {
  try {
    check();
  } catch (error) {
    throw corrupt(`cannot prove ${what}`, error);
  }
}
