// Runs a label query against the log.
import { QedError } from '../../base/errors.ts';
import { type LabelRequest } from '../queries/label-run.ts';
import { formatLabelRequest, labelQuery, type LabelPage } from '../queries/label.ts';
import { queryContext, runPages, type SavedPart } from './run-query.ts';
import { type AcceptedSnapshot, type RecordedSession } from './session.ts';

export type QueryPage = LabelPage & SavedPart;

/**
 * Thrown if the chain of the tenant secret is proven empty in `pinned`, so no named tenant has
 * events.
 */
export class NoTenantsError extends QedError {
  readonly pinned: AcceptedSnapshot;

  constructor(pinned: AcceptedSnapshot) {
    super('tenant-key-missing', 'cannot derive the tenant key: the log has no tenants yet', {
      hint: 'Add an event for any tenant first.',
    });
    this.pinned = pinned;
  }
}

export async function* labelPages(session: RecordedSession, query: LabelRequest, signal?: AbortSignal) {
  const request = formatLabelRequest(query);
  for await (const page of runPages(session, labelQuery(query, queryContext(session)), { signal }))
    yield { ...page, kind: 'label' as const, request };
}
