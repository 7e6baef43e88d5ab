// The log as feeds read it, and the part that all sources share: following its verified size.
import { hasCode, type QedError } from '../../core/base/errors.ts';
import { sleep } from '../../core/base/sleep.ts';
import { type Session } from '../../client/session.ts';
import { acceptEmptyLog } from '../../core/search/verify/empty-log.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { requireComplete } from '../../core/verify/checks.ts';
import { EmptyLogError, latest, OldSnapshotError } from '../../core/verify/live/accept-snapshot.ts';
import { get } from '../../core/verify/live/caller.ts';
import { deadline, type AcceptedSnapshot, type VerifierSession } from '../../core/verify/live/session.ts';
import { createTenantResolver } from '../../core/verify/live/tenant-keys.ts';
import { listPath } from '../../core/verify/queries/range.ts';
import { type Item, type Page } from './schedule.ts';

/** A verified event of a feed's scope. */
export interface Candidate extends Item {
  /** The checkpoint under which the event was verified. It covers the earlier events too. */
  readonly checkpoint: string | undefined;
  /**
   * Evaluates the feed's query, one term per step: all terms together can take a minute for a large
   * event. The result is undefined unless the event matches.
   */
  readonly match: () => Iterator<void, Match | undefined>;
}

export interface Watched {
  readonly size: number;
  /** Set if the snapshot exceeds the maximum age, so that later events may be hidden. */
  readonly ageError?: QedError | undefined;
}

/** Every result is verified, and all are in one history. */
export interface Source<E> {
  /** The number of versions that one read may cover. */
  readonly pageVersions: number;
  /** Returns the size of the log. With `beyond`, it first waits a while for a larger one. */
  readonly watch: (beyond: number | undefined) => Promise<Watched>;
  /** Where a feed starts that is to have the events logged at or after the time. */
  readonly locate: (time: Date) => Promise<number>;
  /** Reads a prefix of the versions. Reads must skip none beyond the first size of `watch`. */
  readonly read: (from: number, end: number, entries: readonly E[]) => Promise<Page<E, Candidate>>;
}

/** The memory of a candidate apart from its payload, roughly. */
export const CANDIDATE_BYTES = 2_000;
const POLL_MS = 1_000;
const LONG_POLL_MS = 20_000;

/** Returns the latest snapshot, which proves its events at any age. An empty log has none. */
export async function watchLog(
  session: VerifierSession,
  beyond: number | undefined,
  signal: AbortSignal,
): Promise<Watched & { readonly pinned?: AcceptedSnapshot }> {
  if (beyond !== undefined) await waitForEvents(session, beyond, signal);
  try {
    const pinned = await latest(session);
    requireComplete(session, pinned.checks);
    return { pinned, size: sizeOf(pinned) };
  } catch (error) {
    if (error instanceof OldSnapshotError)
      return { pinned: error.snapshot, size: sizeOf(error.snapshot), ageError: error };
    if (!(error instanceof EmptyLogError)) throw error;
    acceptEmptyLog(session);
    return { size: 0 };
  }
}

/** The session for reads up to a size from `watchLog`, which alone checks the maximum age. */
export function readingSession(session: Session): Session {
  const reading: Session = {
    ...session,
    maxAgeMs: undefined,
    resolveTenant: createTenantResolver(() => reading),
  };
  return reading;
}

export const sizeOf = (pinned: AcceptedSnapshot | undefined): number =>
  (pinned?.signedSnapshot.snapshot.version ?? -1) + 1;

/** The long poll's response is only a signal. A bound or application's key may not request it. */
async function waitForEvents(session: VerifierSession, from: number, signal: AbortSignal): Promise<void> {
  if (session.isBound || session.isApplication || from === 0) return sleep(POLL_MS, signal);
  const path = `${listPath({ from, limit: 1, detail: 'entries' })}&wait=${LONG_POLL_MS / 1000}`;
  try {
    await session.caller.callJson({ ...get(path), waitMs: LONG_POLL_MS }, deadline(session) + LONG_POLL_MS);
  } catch (error) {
    // The snapshot shows whether the log was rolled back.
    if (!hasCode(error, 'log-empty', 'version-unknown')) throw error;
  }
}

/** Makes the signal end the requests of a session, so that an outage does not delay a shutdown. */
export function withSignal(session: Session, signal: AbortSignal): Session {
  const { caller } = session;
  return {
    ...session,
    caller: {
      ...caller,
      call: (request, until) => caller.call({ ...request, signal: request.signal ?? signal }, until),
      callJson: (request, until) => caller.callJson({ ...request, signal: request.signal ?? signal }, until),
    },
  };
}
