// The outcomes of a record that was applied earlier, or that this node skipped by catching up.
//
// Only the record's range of versions is stored, and gateway offsets and the configuration may have
// changed since. The salt in a header shows which request has appended that entry.
import { hasAt } from '../../../core/base/bytes.ts';
import { HEADER_SALT_AT } from '../../../core/protocol/header.ts';
import { type Effect } from '../applied-records.ts';
import { requestSalts } from '../batch-builder.ts';
import { type FinalCheck, type IdempotencyTable, type Rejections } from '../idempotency.ts';
import { type LogStorage } from '../open-storage.ts';
import { type AppendRequest, type Outcome } from '../request.ts';
import { conditionFailedAt } from './conditions.ts';

/**
 * Undefined if the entries are evicted, or if an idempotency key that the record repeated is no
 * longer retained. `rejections` are those that are known to have applied at the time.
 */
export function recomputeOutcomes(
  log: Pick<LogStorage, 'balloon' | 'entries' | 'tenantOf'>,
  idempotency: IdempotencyTable,
  requests: readonly AppendRequest[],
  { versionFirst, count }: Effect,
  rejections: Rejections,
): readonly Outcome[] | undefined {
  const { balloon, entries } = log;

  function hasAppended(request: AppendRequest, version: number): boolean {
    if (version >= versionFirst + count) return false;
    const header = entries.readLocal(version, () => entries.header(version));
    return header !== undefined && hasAt(header, HEADER_SALT_AT, requestSalts(balloon.view.hash, request, 1));
  }

  const check: FinalCheck = (request, version) => {
    if (conditionFailedAt(log, request, version)) return { kind: 'present' };
    if (request.kind && count === 0)
      return { kind: 'rejected', reason: 'the event violated a rule of the log' };
    if (request.gateway && !hasAppended(request, version)) return { kind: 'conflict' };
    return undefined;
  };
  const classified = idempotency.classify(requests, versionFirst, rejections, check);
  const matchesEntries = classified.outcomes.every(
    (outcome, i) => outcome.kind !== 'logged' || hasAppended(requests[i]!, outcome.versionFirst),
  );
  return matchesEntries && classified.count === count ? classified.outcomes : undefined;
}
