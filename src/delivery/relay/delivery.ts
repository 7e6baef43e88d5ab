// Moves one batch of rows from the outbox to the log, exactly once:
//
//   claim    the rows that are due, with a lease
//   look up  every row by its digest, even one that was delivered before
//   append   the absent ones, each on the condition that its digest is still absent
//   settle   delete the archived ones, and postpone the rest
//
// The log itself checks the condition, so no delay, API key or lost lease causes a duplicate.
// A refusal is unsigned, and may be due to a bare digest, so it only leads to another lookup.
//
// An event whose bare digest is in the log is appended without the condition. It relies on its
// salt as the idempotency key, and on the lease to keep relays with different API keys apart.
import { hasCode, QedError, reasonOf } from '../../core/base/errors.ts';
import { backoffMs } from '../../core/base/retry.ts';
import { mayBeLogged } from '../../client/append/send.ts';
import { isRejection } from '../../client/transport/classify-response.ts';
import { unparseableAs } from '../../core/verify/live/unparseable.ts';
import { type LogClient } from './log-client.ts';
import { REJECTED, type LogPosition, type Outbox, type OutboxRow, type Postponement } from './outbox.ts';

export const LEASE_MS = 60_000;
const APPENDS_MAX = 256;
/** A tenant's rate limit refills in this time. */
export const THROTTLE_MS = 1_000;
/** Not zero, so that false refusals cannot keep the relay busy. */
const REFUSAL_MS = 200;
const REJECTION_BACKOFF = { initialMs: 5_000, maxMs: 300_000 };
/** By default, a node archives every 5 s. */
const ARCHIVE_BACKOFF = { initialMs: 8_000, maxMs: 300_000 };

/** What is known about a claimed row. With neither a position nor an error, it was not tried. */
interface Attempt {
  readonly row: OutboxRow;
  readonly isDigestAbsent: boolean;
  position: LogPosition | undefined;
  error?: QedError | undefined;
}

/**
 * An appended event, and the label rules that could not index it. The relay prints this, so it has
 * no tenant name, which would outlive an erasure.
 */
export interface UnindexedEvent {
  readonly version: number;
  readonly rules: readonly string[];
}

export interface BatchResult {
  readonly claimed: number;
  readonly appended: number;
  /** The tenants that have reached their rate limit. */
  readonly throttled: readonly string[];
  readonly unindexed: readonly UnindexedEvent[];
  /** An error that concerns only one row. */
  readonly rejection?: QedError | undefined;
  /** An error that concerns all rows, and has ended the batch. */
  readonly failure?: QedError | undefined;
}

/** Rejects only if the outbox fails. */
export async function deliverBatch(
  outbox: Outbox,
  log: LogClient,
  excludedTenants: readonly string[] = [],
): Promise<BatchResult> {
  const rows = await outbox.claim({ leaseMs: LEASE_MS, tenant: log.tenant, excludedTenants });
  const nothing = { claimed: rows.length, appended: 0, throttled: [], unindexed: [] };
  if (rows.length === 0) return nothing;

  let archivedSize: number;
  let attempts: readonly Attempt[];
  try {
    // Read the archived size before the lookup, so that a rollback between the two cannot make a
    // lost event look archived.
    archivedSize = await log.archivedSize();
    attempts = (await log.lookUp(rows)).map((lookup, i) => ({ row: rows[i]!, ...lookup }));
  } catch (caught) {
    const failure = toQedError(caught);
    await outbox.postpone(
      rows.map((row) => ({ row, position: row.position, delayMs: 0, error: describe(failure) })),
    );
    return { ...nothing, failure };
  }

  const absent = attempts.filter(({ position }) => !position);
  const result = await appendAll(log, absent);

  const isArchived = ({ position }: Attempt): boolean =>
    position !== undefined && position.version < archivedSize;
  await outbox.remove(attempts.filter(isArchived).map(({ row }) => row));
  await outbox.postpone(attempts.filter((attempt) => !isArchived(attempt)).map(postponementOf));
  return { ...result, claimed: rows.length, appended: absent.filter(({ position }) => position).length };
}

/** Sets the position or error of each attempt, until one fails in a way that concerns all. */
async function appendAll(log: LogClient, attempts: readonly Attempt[]) {
  const queue = attempts.values();
  const rateLimits = new Map<string, QedError>();
  let rejection: QedError | undefined;
  const failures: QedError[] = [];
  const unindexed: UnindexedEvent[] = [];

  async function work(): Promise<void> {
    for (const attempt of queue) {
      if (failures.length > 0) return;
      attempt.error = rateLimits.get(attempt.row.tenant);
      if (attempt.error) continue;
      try {
        const { row, isDigestAbsent } = attempt;
        const { version, time, unindexed: rules } = await log.append(row, { ifAbsent: isDigestAbsent });
        attempt.position = { version, time };
        if (rules.length > 0) unindexed.push({ version, rules });
      } catch (caught) {
        const error = (attempt.error = unparseableAs('outcome-unknown', toQedError(caught)));
        if (error.code === 'rate-limited') rateLimits.set(attempt.row.tenant, error);
        else if (isRowRejected(error)) rejection = error;
        else if (error.code !== 'digest-present') failures.push(error);
      }
    }
  }

  await Promise.all(attempts.slice(0, APPENDS_MAX).map(work));
  return {
    throttled: [...rateLimits.keys()],
    unindexed,
    rejection,
    failure: failures.find(isViolation) ?? failures[0],
  };
}

function postponementOf(attempt: Attempt): Postponement {
  const { row, position, error } = attempt;
  const prefix = isRowRejected(error) ? REJECTED : '';
  return { row, position, delayMs: delayOf(attempt), error: error && prefix + describe(error) };
}

function delayOf({ row, isDigestAbsent, position, error }: Attempt): number {
  if (position) return backoffMs(row.attempts - 1, ARCHIVE_BACKOFF);
  // A request without the condition may still be in progress, where a lookup would miss it.
  if (!isDigestAbsent && mayBeLogged(error)) return LEASE_MS;
  if (hasCode(error, 'digest-present')) return REFUSAL_MS;
  if (hasCode(error, 'rate-limited')) return THROTTLE_MS;
  // After any other error, the whole relay backs off.
  return isRowRejected(error) ? backoffMs(row.attempts - 1, REJECTION_BACKOFF) : 0;
}

/** True if the log may not have logged what was sent. Each retry could add more false entries. */
export function isViolation({ kind, code }: QedError): boolean {
  return kind === 'verification' || code === 'payload-not-stored';
}

function isRowRejected(error: unknown): boolean {
  return isRejection(error) || hasCode(error, 'key-reused');
}

function describe({ code, message }: QedError): string {
  return `${message} (${code})`;
}

export function toQedError(cause: unknown): QedError {
  return cause instanceof QedError
    ? cause
    : new QedError('bug', `internal error: ${reasonOf(cause)}`, { cause });
}
