// The query that claims rows in PostgreSQL. Its cost depends neither on the size of a backlog nor
// on the number of tenants:
//
//   visited   steps from one tenant's queue to the next in the index, and reads on only where the
//             first row is due, and of the wanted kind. It stops once it has enough, and the next
//             claim of that kind continues there.
//   wanted    takes rows from those queues in turn, and up to half from the rows outside them
//   locked    locks each wanted row that is still due
//   claimed   leases the locked rows, except those behind a gap in their queue
import pg from 'pg';
import { MEMBERSHIPS_MAX } from '../../core/protocol/proofs/multiproof.ts';
import { MULTI_REQUESTS_MAX } from '../../core/protocol/limits.ts';
import { RETRY_TENANTS_MAX, RETRYING, type Claim, type LogPosition, type OutboxRow } from './outbox.ts';
import { IS_QUEUED } from './schema.ts';

const ROWS_MAX = MEMBERSHIPS_MAX;
/** A claim ends with the row that reaches this size. */
const BYTES_MAX = 8 * 1024 * 1024;
const TENANTS_MAX = 1_000;
/** A claim looks for eight tenants with a backlog, so that the relay can send eight requests. */
const TENANT_ROWS = ROWS_MAX / 8;

/** A claimed row. If there is none, the query returns one with only the cursor. */
export interface ClaimResult extends Omit<OutboxRow, 'id' | 'position'> {
  /** The last tenant that the claim has visited, or the empty string if no other follows. */
  readonly cursor: string;
  readonly id: string | null;
  readonly position: LogPosition | null;
}

/**
 * Precedes the query in one message, and so in one transaction. The statistics of a queue are
 * usually wrong, so the planner must have no choice but the indexes. The cast fails if the schema
 * is outdated, because the query would then read the whole table for each tenant.
 */
export const CLAIM_SETTINGS = `
  SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL jit = off;
  SELECT 'qed.outbox_queued'::regclass;`;

/**
 * A range instead of `=`, which would let the planner get the order from the primary key, and read
 * the backlog of other tenants.
 */
const isTenant = (name: string): string => `tenant BETWEEN ${name} AND ${name}`;

const IS_RETRYING = `coalesce(error, '') LIKE '${RETRYING}%'`;
const FRONT_QUEUE = `qed.outbox WHERE ${IS_QUEUED} AND ${isTenant('front.name')} ORDER BY tenant, id`;
const FRONT_IDS = `SELECT id FROM ${FRONT_QUEUE} LIMIT ${ROWS_MAX}`;
/** The rows of a failed request, up to the first other row. */
const RETRYING_IDS = `
  SELECT id FROM (
    SELECT id, bool_and(${IS_RETRYING}) OVER (ORDER BY id) AS is_wanted
    FROM (SELECT id, error FROM ${FRONT_QUEUE} LIMIT ${MULTI_REQUESTS_MAX}) AS first_rows
  ) AS marked WHERE is_wanted ORDER BY id`;

/** The values are literals, because a message with several statements takes no parameters. */
export function claimSql({ leaseMs, tenant, isRetry = false }: Claim, cursor: string): string {
  const isWanted = tenant === undefined ? 'true' : isTenant(pg.escapeLiteral(tenant));
  const hasEnough = `(tenants >= ${TENANTS_MAX} OR found >= ${ROWS_MAX})`;
  // Each tenant counts for at least this many rows, which limits the tenants of a retry.
  const share = isRetry ? Math.ceil(ROWS_MAX / RETRY_TENANTS_MAX) : 1;
  return `
  WITH RECURSIVE visited(name, ids, tenants, found) AS (
    SELECT ${pg.escapeLiteral(cursor)}::text, '{}'::bigint[], 0, 0
    UNION ALL
    SELECT front.name, queue.ids, tenants + 1, found + CASE WHEN queue.ids = '{}' THEN 0
      ELSE least(greatest(cardinality(queue.ids), ${share}), ${TENANT_ROWS}) END
    FROM (SELECT * FROM visited WHERE NOT ${hasEnough}) AS previous, LATERAL (
      SELECT tenant AS name, id, due, ${IS_RETRYING} AS is_retrying FROM qed.outbox
      WHERE ${IS_QUEUED} AND ${isWanted} AND tenant > previous.name ORDER BY tenant, id LIMIT 1
    ) AS front, LATERAL (
      SELECT CASE
        WHEN front.due > now() OR front.is_retrying <> ${isRetry} THEN '{}'
        WHEN EXISTS (SELECT FROM qed.outbox WHERE id = front.id AND due <= now() FOR UPDATE SKIP LOCKED)
        THEN ARRAY(${isRetry ? RETRYING_IDS : FRONT_IDS})
        ELSE '{}' END AS ids
      OFFSET 0 -- evaluates the array only once
    ) AS queue
  ), unqueued AS (
    SELECT id FROM qed.outbox WHERE ${!isRetry} AND NOT ${IS_QUEUED} AND ${isWanted} AND due <= now()
    ORDER BY due LIMIT ${ROWS_MAX} FOR UPDATE SKIP LOCKED
  ), wanted AS (
    SELECT id, name AS queue, row_number() OVER (ORDER BY place, id) AS turn
    FROM visited, unnest(ids) WITH ORDINALITY AS queued(id, place)
    UNION ALL
    SELECT id, NULL, row_number() OVER () FROM unqueued
    ORDER BY turn, id LIMIT ${ROWS_MAX}
  ), locked AS MATERIALIZED (
    SELECT *, (
      SELECT octet_length(payload) FROM qed.outbox WHERE id = wanted.id AND due <= now() FOR UPDATE SKIP LOCKED
    ) AS bytes FROM wanted
  ), sized AS (
    SELECT id, sum(bytes) OVER (ORDER BY turn, id) - bytes AS bytes_before,
      queue IS NOT NULL AND bool_or(bytes IS NULL) OVER (PARTITION BY queue ORDER BY id) AS follows_gap
    FROM locked
  ), claimed AS (
    UPDATE qed.outbox SET due = now() + ${leaseMs} * interval '1 ms', attempts = attempts + 1
    WHERE id = ANY(ARRAY(SELECT id FROM sized WHERE bytes_before < ${BYTES_MAX} AND NOT follows_gap))
    RETURNING *
  )
  SELECT cursor, id, tenant, replace(salt::text, '-', '') AS salt, payload, attempts,
    CASE WHEN version IS NOT NULL THEN json_build_object('version', version, 'time', log_time) END AS position
  FROM (SELECT coalesce(max(name) FILTER (WHERE ${hasEnough}), '') AS cursor FROM visited) AS walk
  LEFT JOIN claimed ON true ORDER BY id`;
}
