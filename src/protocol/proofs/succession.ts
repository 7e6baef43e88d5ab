// The final state and successor of a log, as served by nodes and archives. There are two forms:
//
//   a list (list-proof.ts) of the last entry of a closed log, with the closing payload
//   {"note":"…"}   for a log that lost its latest entries (crypto/succession.ts)
//
// The first is included in the signed tree, so cosignatures cover it. The second is authenticated
// only by the log key. Browser-safe.
import { decodeDecimal, equalBytes } from '../../crypto/encoding.ts';
import { canSucceed, openSuccession } from '../../crypto/succession.ts';
import { formatVkey, type Verifier } from '../../crypto/vkey.ts';
import { QedError } from '../../base/errors.ts';
import { decodeClosing, isClosed } from '../system-events/closing.ts';
import { checkList, parseList, type ListJson } from './list-proof.ts';
import { guarded, malformed, readObject } from './proof.ts';
import { checkSignedSnapshot, PORTABLE, type Primitives } from './verify.ts';

export interface LogEnd {
  /** The successor's key, or null if there is none. */
  readonly successor: Verifier | null;
  readonly size: number;
  readonly root: Uint8Array;
  /** When the log was closed; null if it lost its latest entries. */
  readonly closedAt: number | null;
  /** The signed succession note, if the log lost its latest entries. */
  readonly note?: string;
}

export type LogEndJson = ListJson | { note: string };

/** Parses either form and verifies it against the log key. */
export function openEnd(json: unknown, log: Verifier, primitives: Primitives = PORTABLE): LogEnd {
  const note = readNote(json);
  if (note !== undefined) {
    const { successor, last } = openSuccession(note, log, primitives.verify);
    return { successor, size: last.size, root: last.root, closedAt: null, note };
  }
  const { proof, signedSnapshot } = parseList(json);
  // The log continued after each rotation, so a retired key cannot sign its final state.
  const trust = { log: { ...log, earlier: undefined } };
  const { snapshot } = checkSignedSnapshot(signedSnapshot, trust, primitives);
  if (!isClosed(snapshot)) throw new QedError('query-mismatch', `${log.name} is not closed in this snapshot`);
  const [event] = checkList(proof, { from: snapshot.version, limit: 1 }, snapshot, primitives.hash);
  if (!event?.payload) throw new QedError('payload-withheld', `the closing event of ${log.name} is missing`);
  const closing = decodeClosing(event.payload);
  if (!closing) throw new QedError('query-mismatch', 'the response has no valid closing event');
  const { successor } = closing;
  if (successor && !canSucceed(successor, log))
    throw new QedError('query-mismatch', `the successor of ${log.name} must have a different name and key`);
  return { successor, size: snapshot.version + 1, root: snapshot.historyDigest, closedAt: snapshot.time };
}

/** The unverified size in either form. Undefined if it is malformed. */
export function declaredEndSize(json: unknown): number | undefined {
  try {
    const note = readNote(json);
    if (note === undefined) return parseList(json).signedSnapshot.snapshot.version + 1;
    return decodeDecimal(note.split('\n')[3] ?? '');
  } catch (error) {
    if (error instanceof QedError) return undefined;
    throw error;
  }
}

function readNote(json: unknown): string | undefined {
  return guarded(() => {
    if (typeof json !== 'object' || json === null || !('note' in json)) return undefined;
    const { note } = readObject(json, 'the response', ['note']);
    if (typeof note !== 'string') throw malformed('note', 'is not a string');
    return note;
  });
}

export function isSameEnd(one: LogEnd, other: LogEnd): boolean {
  const [name, another] = [one, other].map(({ successor }) => successor && formatVkey(successor));
  return one.size === other.size && equalBytes(one.root, other.root) && name === another;
}
