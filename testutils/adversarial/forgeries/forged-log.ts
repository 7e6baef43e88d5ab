// A log with arbitrary entries chosen by a malicious operator. Its signatures and proofs are valid.
import { formatIncremental, formatSignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { signSnapshot } from '../../../src/core/protocol/proofs/sign-snapshot.ts';
import { concat, encodeU64 } from '../../../src/core/crypto/encoding.ts';
import { nativeHash } from '../../../src/core/crypto/hash-node.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { appendEntries, emptyHistory } from '../../../src/core/trees/history/append.ts';
import {
  ENTRY_INDEX_AT,
  ENTRY_TIME_AT,
  decodeEntry,
  type Entry,
} from '../../../src/core/trees/history/entry.ts';
import { consistencyProof, entryAt, inclusionProof, rootAt } from '../../../src/core/trees/history/reader.ts';
import { memoryValues } from '../../fixtures/history-log.ts';
import { type SignedLog } from '../../fixtures/signed-log.ts';

/** Rewrites a log's entries. Signs the same sizes, where the last entry can be decoded. */
export function forgedLog(
  log: SignedLog,
  write: (entry: Uint8Array, version: number) => Uint8Array,
): SignedLog {
  const { signer, balloon } = log;
  const entries = Array.from({ length: balloon.size }, (_, version) =>
    write(entryAt(balloon.view, version), version),
  );
  const reader = memoryValues();
  const { history, writes } = appendEntries(nativeHash, emptyHistory(nativeHash), concat(...entries));
  reader.write(writes);
  const view = { hash: nativeHash, history, reader };

  function entry(version: number): Entry {
    const found = decodeEntry(entryAt(view, version));
    if (found === undefined) throw new QedError('busy', `entry ${version} cannot be read`);
    return found;
  }
  function snapshotAt(version: number) {
    const snapshot = { version, historyDigest: rootAt(view, version + 1), ...entry(version) };
    return { snapshot, audit: inclusionProof(view, version, version + 1) };
  }
  return {
    ...log,
    // The hyper tree belongs to the original log, and does not match the forged snapshots.
    membership() {
      throw new QedError('busy', 'membership proofs are not supported');
    },
    balloon: { view, entry, size: balloon.size, hyper: balloon.hyper, index: balloon.index },
    snapshots: log.snapshots
      .filter(({ version }) => decodeEntry(entries[version]!) !== undefined)
      .map(({ version }) => snapshotAt(version).snapshot),
    signedSnapshot: (version) => formatSignedSnapshot(signSnapshot({ snapshotAt }, version, signer)),
    incremental: (start, end) =>
      formatIncremental({ start, end, hashes: consistencyProof(view, start + 1, end + 1) }),
  };
}

/** The same entry with another time, given as a number or as 8 bytes. */
export function withTime(entry: Uint8Array, time: number | Uint8Array): Uint8Array {
  return concat(
    entry.subarray(0, ENTRY_TIME_AT),
    typeof time === 'number' ? encodeU64(time) : time,
    entry.subarray(ENTRY_INDEX_AT),
  );
}
