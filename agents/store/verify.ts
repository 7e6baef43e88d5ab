// Verifies a snapshot database offline, using only the vkey.
import { contradict } from '../../src/protocol/snapshot-conflicts.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { checkSignedSnapshot, type Trust } from '../../src/protocol/proofs/verify.ts';
import { nativeVerify } from '../../src/crypto/ed25519-node.ts';
import { nativeHash } from '../../src/crypto/hash-node.ts';
import { QedError } from '../../src/base/errors.ts';
import { parseLine } from '../../src/gossip/snapshots.ts';
import { type Conflict, type Gap, type SnapshotDatabase } from './database.ts';

export interface VerifiedDatabase {
  readonly snapshots: number;
  readonly first: number | undefined;
  readonly last: number | undefined;
  readonly gaps: readonly Gap[];
  /** Conflicts are evidence against the log, not faults of the store. */
  readonly conflicts: readonly Conflict[];
}

/** Throws on the first invalid snapshot, or if there is none to verify. */
export async function verifySnapshotDatabase(
  database: SnapshotDatabase,
  trust: Trust,
): Promise<VerifiedDatabase> {
  let snapshots = 0;
  let first: number | undefined;
  let last: number | undefined;
  for await (const row of database.from(0)) {
    const { version } = verifyLine(row.line, trust).snapshot;
    if (version !== row.version || version === last)
      throw new QedError('store-corrupt', `the snapshot of version ${version} is stored under a wrong key`);
    first ??= version;
    last = version;
    snapshots += 1;
  }
  const conflicts = await database.conflicts();
  for (const { stored, refused } of conflicts) verifyConflict(stored, refused, trust);
  requireSnapshots(snapshots, 'store');
  return { snapshots, first, last, gaps: database.gaps(), conflicts };
}

/** Empty input is incomplete: it is also what remains after everything was deleted. */
export function requireSnapshots(count: number, what: 'store' | 'sink'): void {
  if (count === 0) throw new QedError('not-found', `nothing was verified: the ${what} has no snapshots`);
}

export function verifyLine(line: string, trust: Trust): SignedSnapshot {
  const signed = parseLine(line);
  checkSignedSnapshot(signed, trust, { hash: nativeHash, verify: nativeVerify });
  return signed;
}

function verifyConflict(stored: string, refused: string, trust: Trust): void {
  const other = verifyLine(refused, trust);
  if (!contradict(verifyLine(stored, trust), other))
    throw new QedError(
      'store-corrupt',
      `the snapshots recorded as conflicting at version ${other.snapshot.version} do not conflict`,
    );
}
