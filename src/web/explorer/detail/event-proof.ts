// Fetches what the detail panel shows beyond a row. It uses only queries, because tenant keys and
// viewer tokens may not request other proofs.
import { omitUndefined } from '../../../core/base/options.ts';
import { QedError } from '../../../core/base/errors.ts';
import { type ClientVerdict } from '../../../core/verify/checks.ts';
import { type ReadClient } from '../../../client/client.ts';
import { tenantOrAll } from '../../../client/read-scope.ts';
import { type LoggedEvent } from '../../../core/verify/logged-event.ts';
import { verifyFile } from '../../../client/verify-file.ts';
import { type Snapshot } from '../../../core/protocol/proofs/proof.ts';
import { type ExplorerQuery } from '../query.ts';
import { type Match } from '../../../core/search/verify/match.ts';
import { KIND, kindName, kindOfChainName } from '../../../core/protocol/entry-kinds.ts';

export interface EventProof {
  /** The event as it is now. It may have been erased since the row was loaded. */
  readonly event: Match;
  readonly snapshot: Snapshot;
  readonly verdict: ClientVerdict;
  /** A saved proof of this event alone. */
  readonly text: string;
}

/** The log has proven that the scope lacks the event. A node's 404 has the same code, unproven. */
export class ProvenAbsence extends QedError {}

/** `kind` is undefined if the event is not among the loaded rows. */
export async function proveEvent(
  client: ReadClient,
  query: ExplorerQuery,
  version: number,
  kind: number = kindOfChainName(query.text.replace(/^label:/, '')) ?? KIND.client,
): Promise<EventProof> {
  // System events are outside the scope's chain.
  const selector = kind === KIND.client ? '' : `label:qed:${kindName(kind) ?? kind}`;
  const search = client.search(
    selector,
    omitUndefined({
      ...tenantOrAll(query.tenant),
      time: query.time,
      from: version,
      to: version,
    }),
  );
  let event: Match | undefined;
  for await (event of search);
  const read = search.status;
  if (!event) {
    // A search ends at the node's checkpoint, which says nothing about later versions.
    throw read.verified && read.searched.from <= version && version <= read.searched.to
      ? new ProvenAbsence('version-unknown', `event ${version} is not in this scope`)
      : new QedError('version-unknown', `cannot check whether event ${version} is in this scope`);
  }
  let text = '';
  for await (const part of search.save()) text += part;
  const { content } = await verifyFile(text, { allowIncomplete: true }, client.trust!);
  if (!('snapshot' in content)) throw new QedError('bug', 'a search returned another kind of proof');
  // One event needs no proof of completeness, which is all that a partial file lacks.
  const { verdict } = read.verified && search.status.verdict.status !== 'partial' ? search.status : read;
  return { event, snapshot: content.snapshot, verdict, text };
}

/** The retention event that determined the expiry: the tenant's own, or else the default one. */
export async function findRetention(
  client: ReadClient,
  tenant: string | undefined,
  version: number,
): Promise<LoggedEvent | undefined> {
  for await (const event of client.findByLabel('qed:retention', {
    tenant: tenant ?? client.tenant ?? null,
    to: version,
    limit: 1,
  }))
    return event;
  // A client with a tenant of its own cannot read the default tenant.
  return tenant === undefined || client.tenant !== undefined
    ? undefined
    : findRetention(client, undefined, version);
}
