// Serves signed snapshots, proofs, entries and payloads.
import { type Snapshot } from '../../protocol/proofs/proof.ts';
import { QedError } from '../../base/errors.ts';
import { tileBytes } from '../../trees/history/tlog-tiles.ts';
import { type NodeContext, type Reader } from '../node.ts';
import { createProver } from '../../state/prover.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { type StoredPayload } from '../../storage/segments/types.ts';
import { payloadMatches } from './payload-matches.ts';

interface ReaderContext extends Pick<NodeContext, 'state' | 'hash' | 'health' | 'metrics'> {
  readonly identity: Pick<Reader, 'keepsEvents'>;
  readonly signed: Pick<NodeContext['signed'], 'at'>;
  readonly pipeline: () => { readonly applier: Pick<Reader, 'linearize'> };
}

export function createReader(context: ReaderContext, nextAppend: Reader['nextAppend']): Reader {
  const { identity, state, hash, signed, health, metrics } = context;
  const { balloon, entries } = state;
  const prover = createProver(state, { sign: (version) => signed.at(version).signedSnapshot });
  let linearizedAt = -Infinity;

  /** Throws if reads are disabled, and reports errors that indicate corruption. */
  function guardedRead<Result>(query: () => Result): Result {
    health.checkReadable();
    try {
      return query();
    } catch (error) {
      throw health.reportReadError(error);
    }
  }

  async function guardedAsync<Result>(query: () => Promise<Result>): Promise<Result> {
    health.checkReadable();
    try {
      return await query();
    } catch (error) {
      throw health.reportReadError(error);
    }
  }

  /** Attaches the signed snapshot to a proof and updates the proof counter. */
  function proven<Proof>(kind: string, { proof, snapshot }: { proof: Proof; snapshot: Snapshot }) {
    metrics.proofs.inc({ kind });
    return { proof, signed: signed.at(snapshot.version) };
  }

  function provenPage<Proof>(kind: string, page: { proof: Proof; snapshot: Snapshot }) {
    return entries.load([page.snapshot.version], () => proven(kind, page));
  }

  async function covering(version: number) {
    const end = await state.batchEnd(version);
    return entries.load([end], () => signed.at(end));
  }

  function membership(eventDigest: Uint8Array, version: number | undefined) {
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
    // It may have been erased since it was read.
    if (state.payloads.erasedBy(version) !== undefined) return undefined;
    const payload = state.entries.kind(version) === KIND.client ? undefined : state.systemPayload(version);
    const row = payload ? { version, payload, labels: [] } : stored;
    if (!row || payloadMatches({ hash, state }, row)) return row;
    throw new QedError(
      'store-corrupt',
      `the payload stored for version ${version} does not match its digest`,
    );
  }

  return {
    get version() {
      return balloon.snapshot?.version;
    },
    get view() {
      return state.view;
    },
    keepsEvents: identity.keepsEvents,
    table: state.table,
    nextAppend,
    async linearize(signal) {
      const startedAt = performance.now();
      await context.pipeline().applier.linearize(signal);
      linearizedAt = Math.max(linearizedAt, startedAt);
    },
    stalenessMs: () => performance.now() - linearizedAt,
    load: (versions, read) => guardedAsync(() => entries.load(versions, read)),
    isEvicted: (version) => entries.isEvicted(version),
    firstVersion: (eventDigest) => guardedRead(() => balloon.firstVersion(eventDigest)),
    signed: (version) => guardedRead(() => signed.at(version)),
    snapshot: (version) => guardedRead(() => balloon.snapshotAt(version).snapshot),
    latest: () => guardedRead(() => signed.at(balloon.current().version)),
    covering: (version) => guardedAsync(() => covering(version)),
    membership: (eventDigest, version) => guardedRead(() => membership(eventDigest, version)),
    memberships: (eventDigests) =>
      guardedRead(() => proven('memberships', balloon.memberships(eventDigests))),
    receipt: (added) =>
      guardedRead(() => ({
        proof: prover.receipt(added, added.snapshotVersion),
        signed: signed.at(added.snapshotVersion),
      })),
    chain: (request) => guardedAsync(async () => provenPage('label', await prover.chain(request))),
    list: (query, at) => guardedAsync(async () => provenPage('list', await prover.list(query, at))),
    incremental: (start, end) =>
      guardedRead(() => {
        const proof = balloon.incremental(start, end);
        metrics.proofs.inc({ kind: 'incremental' });
        return proof;
      }),
    entry: (version) => guardedRead(() => balloon.entry(version)),
    header: (version) => guardedRead(() => headers(version, version + 1)[0]!),
    headers: (from, to) => guardedRead(() => headers(from, to)),
    payloads: (versions, bytesMax) => guardedAsync(() => payloads(versions, bytesMax)),
    systemPayload: (version) => guardedRead(() => state.systemPayload(version)),
    erasedBy: (version) => guardedRead(() => state.payloads.erasedBy(version)),
    tile: (name) => guardedRead(() => tileBytes(balloon.view, name)),
  };
}
