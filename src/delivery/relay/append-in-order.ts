// Appends rows in one request, so that none is logged before an earlier one of its tenant.
//
// The node keeps that order within the request (`ordered` in POST /events/multi). A row that has
// failed there continues alone, with the client's failover, but only if it is the first such row of
// its tenant: two retries would overtake each other.
import { singleCall } from '../../client/append/append.ts';
import { attemptMulti } from '../../client/append/multi.ts';
import { sendAlone, type CallResult, type Progress } from '../../client/append/send.ts';
import { type Session } from '../../client/session.ts';
import { type OutboxRow } from './outbox.ts';

export interface Append {
  readonly row: OutboxRow;
  /** Makes the append fail with `digest-present` if the log has the event's digest by then. */
  readonly ifAbsent: boolean;
}

/** Undefined if the row has to be sent again, after the earlier ones. It may be logged already. */
export type Outcome<Result> = { readonly result: Result } | { readonly error: unknown } | undefined;

/** Returns one outcome for each append. The first of each tenant is never undefined. */
export async function appendInOrder(
  session: Session,
  appends: readonly Append[],
): Promise<readonly Outcome<CallResult>[]> {
  const calls = appends.map(({ row: { tenant, salt, payload }, ifAbsent }) =>
    singleCall(session, Buffer.from(payload), { tenant, idempotencyKey: Buffer.from(salt, 'hex'), ifAbsent }),
  );
  const alone = (at: number, progress?: Progress) =>
    sendAlone(session, calls[at]!, progress).then(
      (result) => ({ result }),
      (error: unknown) => ({ error }),
    );
  if (calls.length === 1) return [await alone(0)];

  const outcomes: Promise<Outcome<CallResult>>[] = [];
  /** The tenants that have a row whose outcome is open. */
  const held = new Set<string>();
  for (const { count, verify } of (await attemptMulti(session, calls, { isOrdered: true })).parts) {
    const verified = await verify().catch((error: unknown) => ({ error }));
    for (let i = 0; i < count; i++) {
      const at = outcomes.length;
      const { tenant } = appends[at]!.row;
      if ('results' in verified) outcomes.push(Promise.resolve({ result: verified.results[i]! }));
      else if ('error' in verified) {
        held.add(tenant);
        outcomes.push(Promise.resolve(verified));
      } else if (held.has(tenant)) outcomes.push(Promise.resolve(undefined));
      else {
        // An invalid request is not sent again, and the node has gone on to the next.
        if (verified.progress.first?.result.kind !== 'invalid') held.add(tenant);
        outcomes.push(alone(at, verified.progress));
      }
    }
  }
  return Promise.all(outcomes);
}
