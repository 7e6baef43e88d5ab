// Fetches what the detail panel shows beyond a row. It uses only label queries, because tenant keys
// and viewer tokens may not request other proofs.
import { QedError } from '../../../base/errors.ts';
import { type ClientVerdict } from '../../../verify/checks.ts';
import { type Client } from '../../../client/client.ts';
import { type LoggedEvent } from '../../../verify/logged-event.ts';
import { verifyFile } from '../../../client/verify-file.ts';
import { KIND, kindName } from '../../../protocol/entry-kinds.ts';
import { type Snapshot } from '../../../protocol/proofs/proof.ts';
import { type ExplorerQuery } from '../query.ts';

export interface EventProof {
  /** The event as it is now. It may have been erased since the row was loaded. */
  readonly event: LoggedEvent;
  readonly snapshot: Snapshot;
  readonly verdict: ClientVerdict;
  /** A saved proof of this event alone. */
  readonly text: string;
}

export async function proveEvent(
  client: Client,
  { clauses, tenant }: Pick<ExplorerQuery, 'clauses' | 'tenant'>,
  row: LoggedEvent,
): Promise<EventProof> {
  const { version, kind } = row;
  const labels = kind === KIND.client ? clauses : `qed:${kindName(kind) ?? kind}`;
  const found = client.find(labels, { tenant, since: version, until: version, keepProof: true });
  let event: LoggedEvent | undefined;
  for await (event of found);
  // An unindexed event matches by its payload, and lacks the label.
  if (!event && clauses.length > 0) return proveEvent(client, { clauses: [], tenant }, row);
  if (!event) throw new QedError('version-unknown', `the query has no event at version ${version}`);
  const text = await found.save();
  const { content } = await verifyFile(text, { allowIncomplete: true }, client.trust!);
  if (content.kind !== 'label') throw new QedError('bug', 'a query returned another kind of proof');
  return { event, snapshot: content.snapshot, verdict: found.verdict, text };
}

/** The retention event that determined the expiry: the tenant's own, or else the default one. */
export async function findRetention(
  client: Client,
  tenant: string | undefined,
  version: number,
): Promise<LoggedEvent | undefined> {
  for await (const event of client.find('qed:retention', { tenant, until: version, limit: 1 })) return event;
  // A client with a tenant of its own cannot read the default tenant.
  return tenant === undefined || client.tenant !== undefined
    ? undefined
    : findRetention(client, undefined, version);
}
