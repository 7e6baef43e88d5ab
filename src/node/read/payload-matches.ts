// Verifies a payload from a disk or a peer against the local entry and header.
import { equalBytes } from '../../crypto/encoding.ts';
import { decodeHeader } from '../../protocol/header.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { type StoredPayload, type NewPayload } from '../../storage/segments/types.ts';
import { type NodeContext } from '../node.ts';
import { storedPayloadProblem } from '../../storage/cold/payload-loader.ts';

type Context = Pick<NodeContext, 'hash' | 'state'>;

export function payloadMatches({ hash, state }: Context, row: StoredPayload): boolean {
  return state.entries.kind(row.version) === KIND.client
    ? storedPayloadProblem(hash, state, row) === undefined
    : equalBytes(hash.digest(row.payload), state.entries.eventDigest(row.version));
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
