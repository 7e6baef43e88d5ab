// Fetches snapshots, incremental proofs and node status. With trust, each proof is verified against
// the request before it is returned.
import {
  parseIncremental,
  formatSignedSnapshot,
  type IncrementalProof,
  type SignedSnapshot,
} from '../core/protocol/proofs/proof.ts';
import { verifyIncremental } from '../core/protocol/proofs/verify.ts';
import { QedError } from '../core/base/errors.ts';
import { readInfo, type Info } from './responses.ts';
import { conclude, consistencyCheck, type Check, type Checked } from '../core/verify/checks.ts';
import { batchQuery } from '../core/verify/queries/range.ts';
import { queryContext, runQuery } from '../core/verify/live/run-query.ts';
import { saveProof, type Savable } from './save.ts';
import { type Session } from './session.ts';
import { fetchIncremental, fetchSnapshot } from '../core/verify/live/accept-snapshot.ts';
import { deadline, type AcceptedSnapshot } from '../core/verify/live/session.ts';
import { get } from '../core/verify/live/caller.ts';
import { checkVersion } from '../core/protocol/arguments.ts';
import { withRecord } from '../core/verify/live/recorded-session.ts';

/**
 * Proves that the log at `end` extends the log at `start`.
 *
 * Only batch boundaries are signed, so with trust both versions are rounded up to the end of their
 * batch.
 */
export interface Incremental extends Checked, Savable {
  readonly start: number;
  readonly end: number;
  readonly proof: IncrementalProof;
  /** The verified snapshots of both versions. Undefined without trust. */
  readonly signedSnapshots: { readonly start: SignedSnapshot; readonly end: SignedSnapshot } | undefined;
}

export interface SnapshotFound extends SignedSnapshot, Checked, Savable {}

export async function incremental(session: Session, start: number, end: number): Promise<Incremental> {
  checkVersion(start);
  checkVersion(end);
  if (start > end) throw new QedError('range-reversed', `version ${start} is after version ${end}`);
  const until = deadline(session);
  if (session.head === undefined) {
    const proof = parseIncremental(await fetchIncremental(session, start, end, until));
    const save = () =>
      Promise.reject(new QedError('vkey-unknown', 'cannot save an incremental proof without a vkey'));
    return { start, end, proof, save, signedSnapshots: undefined, ...conclude(session, ['consistency'], []) };
  }
  const further = await fetchSnapshot(session, start, until);
  const accepted = await fetchSnapshot(session, end, until);
  const first = further.signedSnapshot;
  const last = accepted.signedSnapshot;
  const batches = [
    ...(await checkBatch(session, start, further)),
    ...(await checkBatch(session, end, accepted)),
  ];
  const versions = { start: first.snapshot.version, end: last.snapshot.version };
  const json = await fetchIncremental(session, versions.start, versions.end, until);
  verifyIncremental(json, { start: first.snapshot, end: last.snapshot }, session.primitives);
  const signedSnapshots = { start: first, end: last };
  const checks = [
    ...accepted.checks,
    ...(await checkFreshness(session, until)),
    consistencyCheck(versions.start, versions.end),
    ...batches,
  ];
  const request = { start: versions.start };
  const inputs = [{ response: formatSignedSnapshot(first) }, { further }];
  return {
    ...versions,
    proof: parseIncremental(json),
    signedSnapshots,
    save: () => saveProof(session, [{ kind: 'incremental', request, pinned: accepted, inputs }]),
    ...conclude(session, ['consistency'], checks),
  };
}

export async function snapshot(session: Session, version?: number): Promise<SnapshotFound> {
  if (version !== undefined) checkVersion(version);
  const until = deadline(session);
  const accepted = await fetchSnapshot(session, version, until);
  const freshness = version === undefined ? [] : await checkFreshness(session, until);
  const { signedSnapshot, checks } = accepted;
  const batch = version === undefined ? [] : await checkBatch(session, version, accepted);
  const save = () => saveProof(session, [{ kind: 'snapshot', request: {}, pinned: accepted, inputs: [] }]);
  return { ...signedSnapshot, save, ...conclude(session, [], [...checks, ...freshness, ...batch]) };
}

/**
 * Checks that the snapshot ends the batch of `version`. If access to the entry is denied, the check
 * is incomplete, because a proxy can forge the denial.
 */
async function checkBatch(session: Session, version: number, pinned: AcceptedSnapshot): Promise<Check[]> {
  const last = pinned.signedSnapshot.snapshot;
  if (session.head === undefined || version === last.version) return [];
  try {
    const recorded = withRecord(session);
    await runQuery(recorded, batchQuery(version, { ...queryContext(recorded), snapshot: last }), { pinned });
    return [];
  } catch (error) {
    if (!(error instanceof QedError) || !['unauthorized', 'forbidden'].includes(error.code)) throw error;
    const message = `no permission to read the entry that links version ${version} to this batch; use an unbound read key, or request version ${last.version}`;
    return [{ name: 'batch', status: 'incomplete', code: error.code, message }];
  }
}

/**
 * Checks the maximum age. For a request about the past, a maximum age means that a recent state
 * must extend the result.
 */
async function checkFreshness(session: Session, until: number): Promise<readonly Check[]> {
  if (session.maxAgeMs === undefined) return [];
  return (await fetchSnapshot(session, undefined, until)).checks.filter(({ name }) => name === 'freshness');
}

export async function info(session: Session): Promise<Info> {
  return readInfo(await session.caller.callJson(get('/info'), deadline(session)));
}
