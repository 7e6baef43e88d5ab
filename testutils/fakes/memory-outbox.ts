// The relay's outbox in memory. Its clock advances only with `makeDue`.
import { randomBytes } from 'node:crypto';
import { MEMBERSHIPS_MAX } from '../../src/core/protocol/proofs/multiproof.ts';
import {
  REJECTED,
  RETRY_TENANTS_MAX,
  RETRYING,
  type Outbox,
  type OutboxRow,
} from '../../src/delivery/relay/outbox.ts';

/** An outbox, and what the application and the administrator do to its database. */
export interface TestOutbox extends Outbox {
  readonly commit: (tenant: string, ...actions: string[]) => void;
  /** Ends every lease and backoff. */
  readonly makeDue: () => void;
  readonly errors: () => readonly string[];
  /** Returns a function that restores the current rows and the next id. */
  readonly backUp: () => () => void;
}

type StoredRow = OutboxRow & { readonly isDue: boolean; readonly error?: string | undefined };

const isQueued = ({ position, error }: StoredRow): boolean => !position && !error?.startsWith(REJECTED);

const isRetrying = ({ error }: StoredRow): boolean => error?.startsWith(RETRYING) ?? false;

/** The rows that a claim may take, with the queues taking turns. */
function claimable(rows: readonly StoredRow[], isRetry: boolean): readonly StoredRow[] {
  const fronts = [...Map.groupBy(rows.filter(isQueued), ({ tenant }) => tenant).values()]
    .filter(([first]) => first!.isDue && isRetrying(first!) === isRetry)
    .map((queue) => {
      const end = queue.findIndex((row) => !row.isDue || (isRetry && !isRetrying(row)));
      return end < 0 ? queue : queue.slice(0, end);
    });
  const unqueued = rows.filter((row) => row.isDue && !isQueued(row));
  return (isRetry ? fronts.slice(0, RETRY_TENANTS_MAX) : [...fronts, unqueued])
    .flatMap((front) => front.map((row, place) => ({ row, place })))
    .sort((a, b) => a.place - b.place)
    .map(({ row }) => row);
}

export function memoryOutbox(): TestOutbox {
  let rows = new Map<string, StoredRow>();
  const all = (): StoredRow[] => [...rows.values()];
  function put(row: StoredRow): StoredRow {
    rows.set(row.salt, row);
    return row;
  }
  return {
    claim({ tenant: only, isRetry = false }) {
      const wanted = all().filter(({ tenant }) => tenant === (only ?? tenant));
      const taken = new Set(claimable(wanted, isRetry).slice(0, MEMBERSHIPS_MAX));
      const due = wanted.filter((row) => taken.has(row));
      return Promise.resolve(due.map((row) => put({ ...row, attempts: row.attempts + 1, isDue: false })));
    },
    postpone(postponements) {
      for (const { row, delayMs, position, error } of postponements)
        if (rows.get(row.salt)?.attempts === row.attempts)
          put({ ...row, position, error, isDue: delayMs === 0 });
      return Promise.resolve();
    },
    remove(removed) {
      for (const { salt } of removed) rows.delete(salt);
      return Promise.resolve();
    },
    backlog() {
      const retained = all().filter(({ position }) => position).length;
      const rejected = all().filter(({ error }) => error?.startsWith(REJECTED)).length;
      const retrying = all().filter(isRetrying).length;
      return Promise.resolve({
        waiting: rows.size - retained,
        retained,
        rejected,
        retrying,
        oldestSeconds: 0,
      });
    },
    close: () => Promise.resolve(),
    commit(tenant, ...actions) {
      for (const action of actions) {
        const salt = randomBytes(16).toString('hex');
        const payload = JSON.stringify({ action, salt });
        put({ id: String(rows.size), tenant, salt, payload, attempts: 0, position: undefined, isDue: true });
      }
    },
    makeDue: () => all().forEach((row) => put({ ...row, isDue: true })),
    errors: () => all().flatMap(({ error }) => error ?? []),
    backUp() {
      const copy = new Map(rows);
      return () => void (rows = copy);
    },
  };
}
