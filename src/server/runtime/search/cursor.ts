// The cursor of a search page. It holds no state of a node, so any node can continue from it.
//
// It is not signed, because it grants nothing: the scope always comes from the credential, and a
// forged cursor can only choose a snapshot and a position within that scope.
import { QedError } from '../../../core/base/errors.ts';
import { encodeHex, isSize } from '../../../core/crypto/encoding.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { type Match } from '../../storage/columns/question.ts';

export interface Cursor {
  /** The version of the snapshot. */
  readonly at: number;
  /** The time of the first page, from which ages such as `1h` count. */
  readonly startedAt: number;
  /** The position after which the page starts. */
  readonly after: Match;
}

/** Enough to notice a mistake, and too short to confirm a guess of a confidential query. */
const CHECK_BYTES = 2;

/** `search` describes the parameters that must stay the same. */
export function encodeCursor({ at, startedAt, after }: Cursor, search: string): string {
  const position = [at, startedAt, after.version, after.time].join();
  const check = encodeHex(nativeDigest(search).subarray(0, CHECK_BYTES));
  return Buffer.from(`${position},${check}`).toString('base64url');
}

export function decodeCursor(text: string, search: string): Cursor {
  const [at = NaN, startedAt = NaN, version = NaN, time = NaN] = Buffer.from(text, 'base64url')
    .toString()
    .split(',')
    .map(Number);
  const cursor = { at, startedAt, after: { version, time } };
  const isValid = [at, startedAt, version, Math.abs(time)].every(isSize);
  if (isValid && encodeCursor(cursor, search) === text) return cursor;
  throw new QedError('bad-request', 'the cursor does not belong to this search', {
    hint: 'Repeat the parameters of the previous page, with its "next" as the cursor, or start again without one.',
  });
}
