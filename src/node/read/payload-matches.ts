// Verifies a payload from a disk or a peer against the local entry and header.
import { equalBytes } from '../../crypto/encoding.ts';
import { decodeHeader } from '../../protocol/header.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { isTenantName } from '../../protocol/tenant.ts';
import { payloadProblem } from '../../protocol/named-payload.ts';
import { type StoredPayload, type NewPayload } from '../../storage/segments/types.ts';
import { type NodeContext } from '../node.ts';

type Context = Pick<NodeContext, 'hash' | 'state'>;

export function payloadMatches({ hash, state }: Context, row: StoredPayload): boolean {
  const { version } = row;
  const eventDigest = state.entries.eventDigests(version, version + 1);
  if (state.entries.kind(version) !== KIND.client) return equalBytes(hash.digest(row.payload), eventDigest);
  const header = decodeHeader(state.entries.header(version));
  const tenant = isTenantName(row.tenant) ? state.tenantOf(row.tenant) : undefined;
  return header !== undefined && payloadProblem(hash, { header, eventDigest }, row, tenant) === undefined;
}

/** The rows that match, ready to be stored. */
export function verifiedPayloads(context: Context, rows: readonly StoredPayload[]): NewPayload[] {
  const { entries } = context.state;
  return rows.flatMap((row) => {
    if (!payloadMatches(context, row)) return [];
    const { expiresAt } = decodeHeader(entries.header(row.version))!;
    return { ...row, time: entries.time(row.version), expiresAt };
  });
}
