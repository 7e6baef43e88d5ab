// Decides whether the snapshot of a response is accepted: its signature, its consistency with the
// verified head, its witness quorum and its age.
import { fieldOf } from '../../base/json.ts';
import { backoffMs } from '../../base/retry.ts';
import { SKEW_MS } from '../../protocol/limits.ts';
import { type SignedSnapshot, parseSignedSnapshot } from '../../protocol/proofs/proof.ts';
import { hasCode, QedError, reasonOf } from '../../base/errors.ts';
import { passed, QUORUM_CHECK, signatureCheck, type Check } from '../checks.ts';
import { rolledBack, type HeadSource, isSameState, type Prefix } from './verified-head.ts';
import { PUBLISHED_MAX, type Quorum } from './witness-quorum.ts';
import { get, postJson, type LogCaller } from './caller.ts';
import { type AcceptedSnapshot, deadline, type VerifierSession } from './session.ts';

/**
 * The number of attempts before a stale response is reported as a rollback rather than replication
 * lag.
 */
const ROLLBACK_TRIES = 5;

const ROLLBACK_BACKOFF = { initialMs: 50, maxMs: 5_000 };

/** The node reports an empty log, and no verified head contradicts it. */
export class EmptyLogError extends QedError {}

/** The latest snapshot has passed every check but the maximum age. */
export class OldSnapshotError extends QedError {
  readonly #snapshot: AcceptedSnapshot;

  constructor(message: string, snapshot: AcceptedSnapshot, hint?: string) {
    super('head-stale', message, { hint });
    this.#snapshot = snapshot;
  }

  /** The snapshot proves its events, but not that none follow. A getter keeps it out of logs. */
  get snapshot(): AcceptedSnapshot {
    return this.#snapshot;
  }
}

/**
 * The last event exceeds the maximum age, and the client requires no cosignatures that could date
 * the snapshot later. Every honest log causes this while it is idle.
 */
export class QuietLogError extends OldSnapshotError {
  /** The size of the rejected snapshot. The log has at least these events. */
  readonly size: number;

  constructor(message: string, snapshot: AcceptedSnapshot) {
    super(
      message,
      snapshot,
      'The log may only be idle. Raise the maximum age, or use a trust file that requires cosignatures.',
    );
    this.size = snapshot.signedSnapshot.snapshot.version + 1;
  }
}

/**
 * True if the log has responded, but its latest snapshot is too old or lacks cosignatures. That
 * contradicts nothing: earlier results stay valid, and the next event or cosignature ends it.
 */
export function isHeadUnconfirmed(error: unknown): error is QedError {
  return hasCode(error, 'head-stale', 'cosignatures-missing');
}

/**
 * Runs a request for the current state. The response must not be older than the head at the start
 * of the request, nor exceed the maximum age.
 *
 * A stale response may only be replication lag, so retries are linearizable and use other nodes.
 */
export async function notRolledBack<S extends VerifierSession, Result>(
  session: S,
  send: (session: S, since: number) => Promise<Result>,
): Promise<Result> {
  const since = (await session.head?.version()) ?? -1;
  for (let tries = 1; ; tries++) {
    try {
      return await send(tries === 1 ? session : linearizableSession(session), Math.max(since, 0));
    } catch (caught) {
      if (since < 0 && hasCode(caught, 'log-empty'))
        throw new EmptyLogError('log-empty', reasonOf(caught), { hint: 'Add an event first.' });
      const error = hasCode(caught, 'log-empty') ? rolledBack('no events', since) : caught;
      if (!mayBeLag(error) || tries === ROLLBACK_TRIES) throw error;
      session.caller.rotate();
      await session.sleep(backoffMs(tries - 1, ROLLBACK_BACKOFF));
    }
  }
}

/** Returns a session whose reads are linearizable, even if the client accepts stale ones. */
export function linearizableSession<S extends VerifierSession>(session: S): S {
  const { call, callJson } = session.caller;
  const caller: LogCaller = {
    ...session.caller,
    call: (request, until) => call({ ...request, stale: false }, until),
    callJson: (request, until) => callJson({ ...request, stale: false }, until),
  };
  return { ...session, caller };
}

export function mayBeLag(error: unknown): boolean {
  return hasCode(error, 'head-rollback', 'head-stale');
}

/** Parts of a response that can save the request for a consistency proof. */
interface Shortcuts {
  readonly prefix?: Prefix | undefined;
  /** An unverified incremental proof, used only if it has the versions that are needed. */
  readonly incremental?: unknown;
}

/**
 * Verifies a snapshot's signature, consistency with the head, witness quorum and age. Every
 * response passes through here. Does nothing without trust. `since` is -1 for historical queries.
 */
export async function acceptSnapshot(
  session: VerifierSession,
  signed: SignedSnapshot,
  since: number,
  until: number,
  { prefix, incremental }: Shortcuts = {},
): Promise<AcceptedSnapshot> {
  const { head, quorumTracker, caller, now } = session;
  if (!head) return { signedSnapshot: signed, cosigned: undefined, checks: [] };
  const source = headSource(session, until, incremental);
  const { key, size } = await head.accept(signed, since, source, prefix);
  const checks = [signatureCheck(key, size)];
  const quorum = await quorumTracker?.waitForQuorum(signed, {
    async published(version) {
      const path = `/snapshots?from=${version}&limit=${PUBLISHED_MAX}`;
      const list = readPublished(await caller.callJson(get(path), until));
      // A node without gossip lists only what it has published itself.
      if (list.length === 0) caller.rotate();
      return list;
    },
    accept: (one) => head.accept(one, -1, source),
    waitMs: until - now() - QUORUM_MARGIN_MS,
  });
  if (quorum) checks.push(QUORUM_CHECK);
  const accepted = { signedSnapshot: signed, cosigned: quorum?.cosigned, earlier: quorum?.earlier, checks };
  if (since >= 0) checks.push(...checkAge(session, accepted, quorum ?? null));
  return accepted;
}

/** Throws unless a later page is from the pinned snapshot. A fork yields evidence. */
export async function checkPinned(
  session: VerifierSession,
  received: SignedSnapshot,
  pinned: SignedSnapshot,
): Promise<void> {
  if (isSameState(received.snapshot, pinned.snapshot)) return;
  await acceptSnapshot(session, received, -1, deadline(session));
  throw new QedError(
    'query-mismatch',
    `the page is not from the pinned snapshot of version ${pinned.snapshot.version}`,
  );
}

/**
 * How long before the deadline to stop waiting for a quorum, so that the error reports missing
 * cosignatures rather than a timeout.
 */
const QUORUM_MARGIN_MS = 200;

function readPublished(json: unknown): readonly unknown[] {
  const list = fieldOf(json, 'snapshots');
  if (Array.isArray(list) && list.length <= PUBLISHED_MAX) return list;
  throw new QedError('server-failed', 'malformed response: expected a list of snapshots');
}

/**
 * Checks the snapshot's age. With a policy only the quorum's time counts, because the log can date
 * its entries as it likes. The head of an idle log stays fresh, because it is cosigned again every
 * few seconds.
 *
 * On a busy log, the first response often precedes every cosigned snapshot that the client knows.
 * `notRolledBack` then retries, and the snapshot that covered the first response dates the second.
 */
function checkAge(
  { maxAgeMs, now }: VerifierSession,
  accepted: AcceptedSnapshot,
  quorum: Quorum | null,
): readonly Check[] {
  if (maxAgeMs === undefined) return [];
  const { snapshot } = accepted.signedSnapshot;
  const time = quorum === null ? snapshot.time : quorum.time && quorum.time * 1000;
  if (time === undefined) {
    throw new QedError(
      'head-stale',
      `cannot determine the age of version ${snapshot.version}: the quorum has cosigned only later versions`,
    );
  }
  const age = now() - time;
  const clock = quorum ? 'the quorum' : 'the log itself';
  // A snapshot that is dated in the future could be replayed as fresh until that date.
  if (age < -SKEW_MS) {
    throw new QedError(
      'head-stale',
      `cannot determine the age of version ${snapshot.version}: ${clock} dated it ${-age} ms in the future`,
    );
  }
  if (age <= maxAgeMs)
    return [passed('freshness', `at most ${maxAgeMs / 1000} s old, according to ${clock}`)];
  const message = `the latest snapshot is ${age} ms old; the maximum age is ${maxAgeMs} ms`;
  throw quorum ? new OldSnapshotError(message, accepted) : new QuietLogError(message, accepted);
}

export function headSource(session: VerifierSession, until: number, known?: unknown): HeadSource {
  return {
    incremental: (start, end) =>
      fieldOf(known, 'start') === start && fieldOf(known, 'end') === end
        ? Promise.resolve(known)
        : fetchIncremental(session, start, end, until),
    async perfectRoot(size) {
      // Every other size has its root in a proof.
      if (size > 1) return undefined;
      const { snapshot, audit } = parseSignedSnapshot(
        await session.caller.callJson(get('/snapshots/0'), until),
      );
      return audit.at(-1) ?? snapshot.historyDigest;
    },
    latest: () => session.caller.callJson(get('/snapshots/latest'), until),
  };
}

export function fetchIncremental(
  { caller }: VerifierSession,
  start: number,
  end: number,
  until: number,
): Promise<unknown> {
  return caller.callJson(postJson('/proofs/incremental', { start, end }), until);
}

export function latest(session: VerifierSession): Promise<AcceptedSnapshot> {
  return fetchSnapshot(session, undefined, deadline(session));
}

export async function fetchSnapshot(
  session: VerifierSession,
  version: number | undefined,
  until: number,
): Promise<AcceptedSnapshot> {
  async function request(attempt: VerifierSession, since: number): Promise<AcceptedSnapshot> {
    const json = await attempt.caller.callJson(get(`/snapshots/${version ?? 'latest'}`), until);
    return acceptSnapshot(attempt, parseSignedSnapshot(json), since, until);
  }
  if (version === undefined) return notRolledBack(session, request);
  const accepted = await request(session, -1);
  const signed = accepted.signedSnapshot;
  if (signed.snapshot.version >= version) return accepted;
  const message = `the snapshot ends at version ${signed.snapshot.version} and does not cover ${version}`;
  throw new QedError('query-mismatch', message);
}
