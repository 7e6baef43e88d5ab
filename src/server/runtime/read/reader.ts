// Serves signed snapshots, proofs, entries and payloads. Performs no authorization.
import {
  type Snapshot,
  type IncrementalProof,
  type MembershipProof,
} from '../../../core/protocol/proofs/proof.ts';
import { type ProofMemo } from '../../../core/trees/history/reader.ts';
import { type TileName, tileBytes } from '../../../core/trees/history/tlog-tiles.ts';
import { proveReceipt, type AppendedRange, createProver } from '../../state/prover.ts';
import { type PageEncoding } from '../../../core/protocol/proofs/page-events.ts';
import { proveStoredRange, type StoredRangeRequest } from './prove-stored-range.ts';
import { type StoredRange } from '../../../core/protocol/blocks/stored-range.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { type StoredPayload } from '../../storage/segments/types.ts';
import { payloadMatches } from './payload-matches.ts';
import { type StateReader } from '../../state/state-machine.ts';
import { type HealthWatch } from '../health.ts';
import { type Metrics } from '../../http-toolkit/metrics.ts';
import { type SnapshotSigner, type Signed } from './snapshot-signer.ts';
import { type ListRequest, type ListProof } from '../../../core/protocol/proofs/list-proof.ts';
import { type ChainRead } from '../../state/chains/chain-prover.ts';
import { type LogView } from '../../../core/protocol/system-events/log-view.ts';
import { type Entry } from '../../../core/trees/history/entry.ts';
import { type MembershipsProof } from '../../../core/protocol/proofs/multiproof.ts';
import { type Receipt } from '../../../core/protocol/proofs/receipt.ts';
import { type ChainProof } from '../../../core/protocol/proofs/chain-proof.ts';
import { searchPage, type FoundPage, type PageSearch } from '../search/page.ts';
import { createRuleHistories, historyOf } from '../search/rule-histories.ts';
import { type SearchControl } from '../search/run.ts';
import { searchStats, type FoundStats, type StatsSearch } from '../search/stats.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { tenantIdOf } from '../../../core/protocol/tenant.ts';
import { versionsWithoutRule } from '../../../core/search/rule-history.ts';
import { mayHaveExpiringEvents, type PolicyRange } from './expiring-events.ts';
import { type Pause } from '../../../core/base/clock.ts';

export interface Proven<Proof> {
  readonly proof: Proof;
  /** The snapshot against which the proof verifies. */
  readonly signed: Signed;
}

interface ReaderContext {
  readonly state: StateReader;
  readonly health: HealthWatch;
  readonly metrics: Metrics;
  readonly signed: Pick<SnapshotSigner, 'at'>;
  readonly pipeline: () => { readonly applier: { linearize(signal?: AbortSignal): Promise<void> } };
}

/**
 * Reads the state that this node has applied; call `linearize` first to see every acknowledged
 * append. Each proof matches the snapshot that it is returned with. After corruption is detected,
 * queries throw instead of responding. Callers must authorize.
 */
export interface Reader {
  /** The last version, or undefined while the log is empty. */
  readonly version: number | undefined;
  /** The configuration that system events have established. */
  readonly view: LogView;
  readonly table: StateReader['table'];
  /** Resolves when the log grows or the signal is aborted. */
  readonly nextAppend: (signal?: AbortSignal) => Promise<void>;
  /**
   * Resolves when this node has everything that any node had acknowledged before the call. Rejects
   * with `no-leader` if the signal aborts first.
   */
  readonly linearize: (signal?: AbortSignal) => Promise<void>;
  /** The time since local state was last known to be current. Infinite after a start. */
  readonly stalenessMs: () => number;
  /**
   * Fetches these versions from the disk or the bucket, then runs the synchronous `read`. Call the
   * synchronous methods below inside it, unless their versions were just appended.
   */
  readonly load: <Result>(versions: readonly number[], read: () => Result) => Promise<Result>;
  /** True if only the bucket has this version. */
  readonly isEvicted: (version: number) => boolean;
  /** The version that a membership proof reads. */
  readonly firstVersion: (eventDigest: Uint8Array) => number | undefined;
  /** The signed snapshot of the record that ends with `version`. */
  readonly signed: (version: number) => Signed;
  /** The unsigned snapshot, for comparisons. */
  readonly snapshot: (version: number) => Snapshot;
  /** The current signed snapshot. Throws `log-empty` if there is no event yet. */
  readonly latest: () => Signed;
  /** The first signed snapshot that covers `version`. */
  readonly covering: (version: number) => Promise<Signed>;
  /**
   * Proves presence or absence. The proof contains the event's first version, which decides
   * membership at any `version`, so `version` is only checked to exist.
   */
  readonly membership: (eventDigest: Uint8Array, version?: number) => Proven<MembershipProof>;
  /** Proves the membership of many events in one proof. */
  readonly memberships: (eventDigests: readonly Uint8Array[]) => Proven<MembershipsProof>;
  /** The events must be in one batch. */
  readonly receipt: (added: AppendedRange & { readonly snapshotVersion: number }) => Proven<Receipt>;
  /** A page of the events with a label, tenant or kind. */
  readonly chain: (request: ChainRead) => Promise<Proven<ChainProof>>;
  /** True if the tenant has an event at or before this version. */
  readonly hasEventsUpTo: (tenant: string | undefined, version: number) => Promise<boolean>;
  /** True if the tenant has events that were logged without the current rules of this name. */
  readonly hasEventsWithoutRule: (tenant: string | undefined, rule: string, pause: Pause) => Promise<boolean>;
  /** False only if no event of these versions expires and follows the tenant's policy. */
  readonly mayHaveExpiringEvents: (range: PolicyRange) => Promise<boolean>;
  /** Entries in order, proven against the latest snapshot or that of the batch ending at `at`. */
  readonly list: (query: ListRequest, at?: number) => Promise<Proven<ListProof>>;
  /** Like `list`, but the node verifies each payload, at the cost of one hash for each. */
  readonly verifiedList: Reader['list'];
  /** A prefix of these versions, with payloads, proven in the snapshot that ends at `at`. */
  readonly select: (
    versions: readonly number[],
    at: number,
    encoding?: PageEncoding,
  ) => Promise<Proven<ListProof>>;
  /** Consecutive events of all tenants as they are stored. Send it without waiting again. */
  readonly storedRange: (request: StoredRangeRequest) => Promise<StoredRange>;
  /** How many steps of searches can make progress at once. */
  readonly searchThreads: number;
  /** The number of segments whose columns are still to be built. */
  readonly columnBacklog: () => number;
  /** The next matches of a query. At the deadline, returns a shorter page if it can, or rejects. */
  readonly searchPage: (
    request: PageSearch,
    control: SearchControl,
  ) => Promise<Omit<FoundPage, 'proof'> & { readonly proven: Proven<ListProof> | undefined }>;
  /** Statistics of all matches of a query. Rejects at the deadline. */
  readonly searchStats: (request: StatsSearch, control: SearchControl) => Promise<FoundStats>;
  readonly incremental: (start: number, end: number) => IncrementalProof;
  readonly entry: (version: number) => Entry;
  readonly header: (version: number) => Uint8Array;
  /** The headers in [from, to). */
  readonly headers: (from: number, to: number) => readonly Uint8Array[];
  /**
   * The payloads of client and system events, verified against their entries. Stops after the one
   * that reaches `bytesMax`.
   */
  readonly payloads: (
    versions: readonly number[],
    bytesMax?: number,
  ) => Promise<(StoredPayload | undefined)[]>;
  readonly systemPayload: (version: number) => Uint8Array | undefined;
  /** The version of the erasure, if there is one. */
  readonly erasedBy: (version: number) => number | undefined;
  readonly tile: (name: TileName) => Uint8Array;
}

export function createReader(
  context: ReaderContext,
  nextAppend: (signal?: AbortSignal) => Promise<void>,
): Reader {
  const { state, signed, health, metrics } = context;
  const { balloon, entries, systemPayload, tenantOf } = state;
  const sign = (version: number) => signed.at(version).signedSnapshot;
  const prover = createProver(state, sign);
  const verifyingProver = createProver(
    {
      balloon,
      entries,
      systemPayload,
      tenantOf,
      payloads: { read: payloads, erasedBy: state.payloads.erasedBy },
    },
    sign,
  );
  const lastReceipt: ProofMemo = { spans: [], hashes: [] };
  const searched = { state, histories: createRuleHistories(state) };
  let linearizedAt = -Infinity;

  /** Throws if reads are disabled, and reports errors that indicate corruption. */
  function guarded<Args extends unknown[], Result>(query: (...args: Args) => Result) {
    return (...args: Args): Result => {
      health.checkReadable();
      try {
        return query(...args);
      } catch (error) {
        throw health.reportReadError(error);
      }
    };
  }

  function guardedAsync<Args extends unknown[], Result>(query: (...args: Args) => Promise<Result>) {
    return async (...args: Args): Promise<Result> => {
      health.checkReadable();
      try {
        return await query(...args);
      } catch (error) {
        throw health.reportReadError(error);
      }
    };
  }

  /** Attaches the signed snapshot to a proof and updates the proof counter. */
  function proven<Proof>(
    kind: string,
    { proof, snapshot }: { proof: Proof; snapshot: Pick<Snapshot, 'version'> },
  ) {
    metrics.proofs.inc({ kind });
    return { proof, signed: signed.at(snapshot.version) };
  }

  function provenPage<Proof>(kind: string, page: { proof: Proof; snapshot: Pick<Snapshot, 'version'> }) {
    return entries.load([page.snapshot.version], () => proven(kind, page));
  }

  async function covering(version: number) {
    const end = await state.batchEnd(version);
    return entries.load([end], () => signed.at(end));
  }

  function membership(eventDigest: Uint8Array, version?: number) {
    if (version !== undefined) balloon.checkVersion(version);
    const found = balloon.membership(eventDigest);
    return proven(found.proof.exists ? 'presence' : 'absence', found);
  }

  function headers(from: number, to: number): readonly Uint8Array[] {
    if (to > from) balloon.checkVersion(to - 1);
    return state.entries.headers(from, to);
  }

  async function payloads(versions: readonly number[], bytesMax?: number) {
    for (const version of versions) balloon.checkVersion(version);
    const rows = await state.payloads.read(versions, bytesMax);
    const read = versions.slice(0, rows.length);
    return entries.loadHeaders(read, () => read.map((version, i) => verifiedPayload(version, rows[i])));
  }

  function verifiedPayload(version: number, stored: StoredPayload | undefined) {
    // The payload may have been erased since it was read.
    if (state.payloads.erasedBy(version) !== undefined) return undefined;
    const payload = state.entries.kind(version) === KIND.client ? undefined : state.systemPayload(version);
    const row = payload ? { version, payload, labels: [] } : stored;
    if (!row || payloadMatches(state, row)) return row;
    throw state.verifier.rejectPayload(version);
  }

  return {
    get version() {
      return balloon.snapshot?.version;
    },
    get view() {
      return state.view;
    },
    table: state.table,
    nextAppend,
    linearize: async (signal?: AbortSignal) => {
      const startedAt = performance.now();
      await context.pipeline().applier.linearize(signal);
      linearizedAt = Math.max(linearizedAt, startedAt);
    },
    stalenessMs: () => performance.now() - linearizedAt,
    load: guardedAsync(<Result>(versions: readonly number[], read: () => Result) =>
      entries.load(versions, read),
    ),
    isEvicted: (version: number) => entries.isEvicted(version),
    firstVersion: guarded((eventDigest: Uint8Array) => balloon.firstVersion(eventDigest)),
    signed: guarded(signed.at),
    snapshot: guarded((version: number) => balloon.snapshotAt(version).snapshot),
    latest: guarded(() => signed.at(balloon.current().version)),
    covering: guardedAsync(covering),
    membership: guarded(membership),
    memberships: guarded((eventDigests: readonly Uint8Array[]) =>
      proven('memberships', balloon.memberships(eventDigests)),
    ),
    receipt: guarded((added: AppendedRange & { readonly snapshotVersion: number }) => ({
      proof: proveReceipt(state, added, added.snapshotVersion, lastReceipt),
      signed: signed.at(added.snapshotVersion),
    })),
    chain: guardedAsync(async (request: ChainRead) => provenPage('label', await prover.chain(request))),
    hasEventsUpTo: guardedAsync(async (tenant: string | undefined, to: number) => {
      if (tenant !== undefined && !state.view.tenantSecret) return false;
      const { proof } = await prover.chain({ tenant, from: 0, to, limit: 0, payloads: false });
      return Boolean(proof.bounds?.first);
    }),
    hasEventsWithoutRule: guardedAsync(async (tenant: string | undefined, rule: string, pause: Pause) => {
      const id = encodeHex(tenantIdOf(state.tenantOf(tenant)));
      const last = balloon.size - 1;
      const history = historyOf(await searched.histories(last, id), id);
      for (const versions of versionsWithoutRule(rule, history, last)) {
        await pause();
        if ((await prover.chain({ tenant, ...versions, limit: 0, payloads: false })).proof.bounds?.first)
          return true;
      }
      return false;
    }),
    mayHaveExpiringEvents: guardedAsync((range: PolicyRange) => mayHaveExpiringEvents(state, prover, range)),
    list: guardedAsync(async (query: ListRequest, at?: number) =>
      provenPage('list', await prover.list(query, at)),
    ),
    verifiedList: guardedAsync(async (query: ListRequest, at?: number) =>
      provenPage('list', await verifyingProver.list(query, at)),
    ),
    select: guardedAsync(async (versions: readonly number[], at: number, encoding?: PageEncoding) =>
      provenPage('selection', await prover.select(versions, at, encoding)),
    ),
    storedRange: guardedAsync((request: StoredRangeRequest) => {
      metrics.proofs.inc({ kind: 'list' });
      return proveStoredRange(state, request);
    }),
    searchThreads: state.search.concurrency,
    columnBacklog: () => state.search.backlog(),
    searchPage: guardedAsync(async (request: PageSearch, control: SearchControl) => {
      const { proof, ...page } = await searchPage(searched, request, control);
      const snapshot = { version: request.at };
      return { ...page, proven: proof && (await provenPage('selection', { proof, snapshot })) };
    }),
    searchStats: guardedAsync((request: StatsSearch, control: SearchControl) =>
      searchStats(searched, request, control),
    ),
    incremental: guarded((start: number, end: number) => {
      const proof = balloon.incremental(start, end);
      metrics.proofs.inc({ kind: 'incremental' });
      return proof;
    }),
    entry: guarded((version: number) => balloon.entry(version)),
    header: guarded((version: number) => headers(version, version + 1)[0]!),
    headers: guarded(headers),
    payloads: guardedAsync(payloads),
    systemPayload: guarded(state.systemPayload),
    erasedBy: guarded(state.payloads.erasedBy),
    tile: guarded((name: TileName) => tileBytes(balloon.view, name)),
  };
}
