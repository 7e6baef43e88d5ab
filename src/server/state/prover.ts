// Proves receipts, ranges and chain queries. The caller authorises the request.
import { assert } from '../../core/base/errors.ts';
import { equalBytes } from '../../core/crypto/encoding.ts';
import {
  listsPayload,
  resolveListQuery,
  type ListDetail,
  type ListProof,
  type ListRequest,
} from '../../core/protocol/proofs/list-proof.ts';
import { type PageEncoding } from '../../core/protocol/proofs/page-events.ts';
import { type Snapshot } from '../../core/protocol/proofs/proof.ts';
import { encodeReceiptHeaders, type Receipt } from '../../core/protocol/proofs/receipt.ts';
import { inclusionsProof, type ProofMemo } from '../../core/trees/history/reader.ts';
import { readEntry } from './balloon.ts';
import { runReads, type Reads } from './chains/reads.ts';
import { type StateReader } from './state-machine.ts';
import { draftChain, type ChainRead } from './chains/chain-prover.ts';
import {
  draftPage,
  eventAt,
  PAGE_BYTES,
  pinSnapshot,
  type Draft,
  type ProofSource,
  type Sign,
} from './event-page.ts';
import { versionsFrom } from './payloads.ts';
import { type Outcome } from './request.ts';
import { headerAt } from './chains/chain.ts';

/** Events of one writer within one batch. */
export type AppendedRange = Pick<Outcome, 'versionFirst' | 'count' | 'seed'>;

/** `sign` signs the snapshot in which erasures are proven. */
export function createProver(source: ProofSource & Pick<StateReader, 'entries'>, sign: Sign) {
  const { entries, payloads } = source;
  async function prove<Proof>(at: number | undefined, draft: Reads<Draft<Proof>>) {
    const { wanted, proven, finish } = await runReads(entries, at === undefined ? [] : [at, at + 1], draft);
    const rows = await payloads.read(wanted, (3 / 4) * PAGE_BYTES);
    // An erasure that is applied after this line is recent, and needs no loading.
    const erasures = wanted.flatMap((version) => payloads.erasedBy(version) ?? []);
    return entries.load([...proven, ...erasures], () => finish(rows, sign));
  }
  return {
    list: (query: ListRequest, at?: number) => prove(at, draftList(source, query, at)),
    select: (versions: readonly number[], at: number, encoding?: PageEncoding) =>
      prove(at, draftSelection(source, versions, at, encoding)),
    chain: (request: ChainRead) => prove(request.at, draftChain(source, request)),
  };
}

export function proveReceipt(
  { balloon, entries }: ProofSource,
  { versionFirst: version, count, seed }: AppendedRange,
  snapshotVersion: number,
  memo?: ProofMemo,
): Receipt {
  const { view } = balloon;
  const { time, hyperDigest, indexDigest } = readEntry(view, version);
  assert(
    count === 1 || equalBytes(readEntry(view, version + count - 1).indexDigest, indexDigest),
    'a receipt spans several batches',
  );
  const versions = versionsFrom(version, count);
  const headers = entries.headerBytes(version, version + count);
  return {
    version,
    seed: seed ?? null,
    writer: headerAt({ balloon, entries }, version).writer,
    time,
    hyperDigest,
    indexDigest,
    headers: encodeReceiptHeaders(headers, version, time),
    history: inclusionsProof(view, versions, snapshotVersion + 1, memo),
  };
}

/** Proves a range in the current snapshot, or in that of the batch that ends with `at`. */
export function* draftList(source: ProofSource, query: ListRequest, at?: number): Reads<Draft<ListProof>> {
  const { from, limit, detail } = resolveListQuery(query);
  const snapshot = pinSnapshot(source, at);
  const [step, available] = query.order === 'desc' ? [-1, from + 1] : [1, snapshot.version + 1 - from];
  const length = from > snapshot.version ? 0 : Math.min(limit, available);
  const versions = Array.from({ length }, (_, i) => from + step * i);
  return yield* draftVersions(source, snapshot, versions, detail, query.encoding);
}

/** Proves a prefix of any versions of the snapshot, with their payloads. */
function* draftSelection(
  source: ProofSource,
  versions: readonly number[],
  at: number,
  encoding?: PageEncoding,
) {
  return yield* draftVersions(source, pinSnapshot(source, at), versions, 'payloads', encoding);
}

function* draftVersions(
  source: ProofSource,
  snapshot: Snapshot,
  versions: readonly number[],
  detail: ListDetail,
  encoding: PageEncoding | undefined,
): Reads<Draft<ListProof>> {
  yield versions;
  const candidates = versions.map((version) => eventAt(source, version, detail !== 'entries'));
  const { wanted, fill, prove } = draftPage(
    source,
    snapshot,
    candidates,
    (event) => detail === 'payloads' && listsPayload(event.kind),
    encoding,
  );
  return {
    wanted,
    proven: [snapshot.version, ...versions],
    finish(rows, sign) {
      const { events, erasures } = fill(rows, sign);
      return {
        snapshot,
        proof: { entries: events, erasures, history: prove(events) },
      };
    },
  };
}
