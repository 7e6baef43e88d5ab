// Builds `false-batch` evidence from authentic entries, as any reader of the log could. It must be
// conclusive only if the named tree is incorrect for those entries.
import { falseBatch, type Evidence } from '../../../src/core/verify/evidence/evidence.ts';
import { concat, equalBytes } from '../../../src/core/crypto/encoding.ts';
import { nativeHash } from '../../../src/core/crypto/hash-node.ts';
import { appendEntries, emptyHistory } from '../../../src/core/trees/history/append.ts';
import { consistencyProof, entryAt, inclusionProof } from '../../../src/core/trees/history/reader.ts';
import { HyperTree } from '../../../src/core/trees/hyper/tree.ts';
import { type SignedLog } from '../../fixtures/signed-log.ts';
import { indexUpdates } from '../../../src/core/verify/evidence/index-update.ts';
import { decodeHeader } from '../../../src/core/protocol/header.ts';
import { headerRunOf, LabelIndex } from '../../../src/server/state/chains/label-index.ts';
import { versionsFrom } from '../../../src/server/state/payloads.ts';
import { keysQuery } from '../../../src/core/trees/hyper/multiproof.ts';

/** Presents entries [from, end) as a batch, under the checkpoint for version `signedAt`. */
export function claimFalseBatch(
  of: SignedLog,
  from: number,
  end: number,
  signedAt: number,
  about: 'hyper' | 'index' = 'hyper',
): Evidence {
  const { view } = of.balloon;
  const entriesTo = (first: number, last: number): Uint8Array =>
    concat(...Array.from({ length: last - first }, (_, at) => entryAt(view, first + at)));
  const empty = emptyHistory(nativeHash);
  const trees = about === 'hyper' ? hyperBefore(of, from, end) : indexBefore(of, from, end);
  const shown = { ...trees, entries: entriesTo(from, end), note: of.signedSnapshot(signedAt).checkpoint };
  const size = signedAt + 1;
  const later = end < size ? { size: end, hashes: consistencyProof(view, end, size) } : null;
  if (from === 0) return falseBatch(of.trust.log, { ...shown, history: empty, before: null, later });
  const version = from - 1;
  const before = { version, entry: entryAt(view, version), history: inclusionProof(view, version, from) };
  const { history } = appendEntries(nativeHash, empty, entriesTo(0, from));
  return falseBatch(of.trust.log, { ...shown, history, before, later });
}

function indexBefore({ balloon, state, snapshots }: SignedLog, from: number, end: number) {
  const index = new LabelIndex(nativeHash);
  for (const version of versionsFrom(0, from)) {
    index.assign(headerRunOf([state.entries.header(version)], entryAt(balloon.view, version)), version);
    index.commit();
  }
  const to = Math.min(end, snapshots.find(({ version }) => version >= from)!.version + 1);
  const headers = versionsFrom(from, to - from).map((version) => state.entries.header(version));
  const events = headers.map((bytes, at) => ({
    ...balloon.entry(from + at),
    version: from + at,
    header: decodeHeader(bytes)!,
  }));
  return {
    headers,
    tree: index.tree.prune(keysQuery(indexUpdates(nativeHash, events).map(({ key }) => key))),
  };
}

function hyperBefore({ balloon, snapshots }: SignedLog, from: number, end: number) {
  const tree = new HyperTree(nativeHash);
  // The entry before these carries the hyper digest of its whole batch.
  const covered = from === 0 ? -1 : snapshots.find(({ version }) => version >= from - 1)!.version;
  for (let version = 0; version <= covered; version++) {
    tree.stage(balloon.entry(version).eventDigest, version);
    tree.commit();
  }
  const entries = versionsFrom(from, end - from).map((version) => balloon.entry(version));
  const batch = entries.filter(({ indexDigest }) => equalBytes(indexDigest, entries[0]!.indexDigest));
  return { tree: tree.prune(keysQuery(batch.map(({ eventDigest }) => eventDigest))) };
}
