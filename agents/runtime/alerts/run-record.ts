// What one run of an agent leaves for the next, so that restarts cannot postpone alerts forever.
//
// Failing conditions keep the part of their delay that has passed. Other checks, such as that for a
// silent log, need an uninterrupted run to notice a failure, so repeated crashes are an alert too.
import { z } from 'zod';
import { decodeJson, encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { put, type Store } from '../../../src/server/storage/store.ts';
import { type Alerts } from './alerts.ts';
import { BACKLOG_MS, type Waited } from './conditions.ts';

const KEY = encodeUtf8('r');
const CRASHES_BEFORE_ALERT = 3;
/** A run of this length has had the time to notice a failure, and to wait out its delay. */
const STABLE_MS = 2 * BACKLOG_MS;

const recordSchema = z.object({
  /** Consecutive runs that were neither stable nor stopped. This one counts in advance. */
  crashes: z.int(),
  waited: z.record(z.string(), z.number()),
});

/** No method rejects: the agent reports a state that cannot be written, and keeps running. */
export interface RunRecord {
  /** As the previous run last saved it. */
  readonly waited: Waited;
  /** Must be called regularly. Writes only changes. */
  readonly save: (waited: Waited) => Promise<void>;
  /** Records that this run has not crashed. */
  readonly close: (waited: Waited) => Promise<void>;
}

export async function openRunRecord(
  store: Store,
  alerts: Pick<Alerts, 'raise' | 'clear'>,
  now: () => number,
): Promise<RunRecord> {
  const bytes = store.get(KEY);
  const before = recordSchema.safeParse(bytes && decodeJson(bytes)).data ?? { crashes: 0, waited: {} };
  const startedAt = now();
  let written = '';

  async function write(record: z.output<typeof recordSchema>): Promise<void> {
    const text = JSON.stringify(record);
    if (text === written) return;
    written = text;
    await store.write([put(KEY, encodeUtf8(text))]).catch(() => undefined);
  }

  function save(waited: Waited): Promise<void> {
    return write({ crashes: now() - startedAt < STABLE_MS ? before.crashes + 1 : 0, waited });
  }

  if (before.crashes >= CRASHES_BEFORE_ALERT) {
    const message = `the agent has crashed ${before.crashes} times in a row, and may miss failures of the log; check its logs and its memory limit`;
    alerts.raise({ kind: 'outage', subject: 'crashes', message });
    // An open outage would fail the health check, for which a supervisor may kill this run too.
    alerts.clear('outage', 'crashes');
  }
  await save(before.waited);
  return { waited: before.waited, save, close: (waited) => write({ crashes: 0, waited }) };
}
