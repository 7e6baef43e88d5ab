// Verifies a payload from a disk or a peer against the local entry and header.
import { equalBytes } from '../../../core/crypto/encoding.ts';
import { decodeHeader } from '../../../core/protocol/header.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { type StoredPayload, type NewPayload } from '../../storage/segments/types.ts';
import { storedPayloadProblem } from '../../storage/cold/payload-loader.ts';
import { type StateReader } from '../../state/state-machine.ts';

export function payloadMatches(state: StateReader, row: StoredPayload): boolean {
  const { hash } = state.sealed.codec;
  return state.entries.kind(row.version) === KIND.client
    ? storedPayloadProblem(hash, state, row) === undefined
    : equalBytes(hash.digest(row.payload), state.entries.eventDigest(row.version));
}

/** The rows that match, ready to be stored. */
export function verifiedPayloads(state: StateReader, rows: readonly StoredPayload[]): NewPayload[] {
  const { entries } = state;
  return rows.flatMap((row) => {
    if (!payloadMatches(state, row)) return [];
    const { expiresAt } = decodeHeader(entries.header(row.version))!;
    return { ...row, time: entries.time(row.version), expiresAt };
  });
}
