// The outbox as the relay sees it: committed events that the log has not archived yet.
import { QedError } from '../../core/base/errors.ts';

/** A failure of the database, as opposed to the log. Its hint quotes nothing. */
export class OutboxError extends QedError {}

/** Identifies an entry of the log. A version alone does not, because a recovery reuses versions. */
export interface LogPosition {
  readonly version: number;
  /** Unix milliseconds, by the log's clock. */
  readonly time: number;
}

export interface OutboxRow {
  /** Identifies the row only together with `salt`, because a database failover can reuse ids. */
  readonly id: string;
  readonly tenant: string;
  /** 32 random hex digits. They are also in the payload, which makes its digest unique. */
  readonly salt: string;
  readonly payload: string;
  /** How often the row was claimed, including this time. */
  readonly attempts: number;
  /** Where an earlier attempt has proven the event to be. A recovery may have lost it since. */
  readonly position: LogPosition | undefined;
}

export interface Claim {
  /** How long no other claim returns the same rows. */
  readonly leaseMs: number;
  /** The only tenant whose rows are wanted. Undefined for all. */
  readonly tenant: string | undefined;
  /**
   * Takes only the queues that begin with a `RETRYING` row, and only such rows, for at most
   * `RETRY_TENANTS_MAX` tenants. Any other claim leaves those queues alone.
   */
  readonly isRetry?: boolean;
}

export const RETRY_TENANTS_MAX = 64;

/** The new state of a claimed row that stays in the outbox. */
export interface Postponement {
  readonly row: OutboxRow;
  readonly delayMs: number;
  readonly position: LogPosition | undefined;
  readonly error: string | undefined;
}

/** Begins the error of a row that the log will not accept as it is. */
export const REJECTED = 'rejected: ';
/** Begins the error of each row of a failed request, until the row is logged or rejected. */
export const RETRYING = 'retrying: ';

export interface Backlog {
  /** Rows that are not known to be in the log. */
  readonly waiting: number;
  /** The age of the oldest of those; 0 if there is none. */
  readonly oldestSeconds: number;
  /** The waiting rows whose last attempt the log has rejected. */
  readonly rejected: number;
  /** The waiting rows that were in a failed request. */
  readonly retrying: number;
  /** Rows that are in the log, and wait for the archive. */
  readonly retained: number;
}

/** Each call is atomic, and holds no lock afterwards. A call that rejects may have taken effect. */
export interface Outbox {
  /**
   * Leases rows that are due, at most as many as one membership proof covers, and returns them in
   * the outbox's order. Tenants take turns.
   *
   * The rows of a tenant that are neither logged nor rejected form its queue. A claim takes only
   * the front of a queue, without a gap, so a leased or postponed row holds back those behind it.
   */
  readonly claim: (claim: Claim) => Promise<readonly OutboxRow[]>;
  /**
   * Makes rows due again later. Skips rows that were claimed again, so that a late relay cannot end
   * the lease of another.
   */
  readonly postpone: (postponements: readonly Postponement[]) => Promise<void>;
  readonly remove: (rows: readonly OutboxRow[]) => Promise<void>;
  readonly backlog: () => Promise<Backlog>;
  readonly close: () => Promise<void>;
}
