// The request of a quick search, and which requests a node cannot answer.
import { QedError } from '../../../base/errors.ts';
import { namedKinds } from '../scope.ts';
import { type Hit, type SearchRequest } from '../source.ts';
import { type Cursor } from './cursor.ts';
import { type VerifierSession } from '../../../verify/live/session.ts';

/** The validated options of a quick search. */
export interface QuickRequest extends SearchRequest {
  /** The time that ages in the options refer to. */
  readonly now: number;
  /** Where the previous page has ended. */
  readonly cursor: Cursor | undefined;
  /** Called with each verified match, before it is returned. */
  readonly observe?: ((hit: Hit) => void) | undefined;
  /** Called after the matches of each page are consumed, and as a long count advances. */
  readonly report: () => void;
}

/** Throws for options that the node would not receive, and so would answer another question. */
export function requireNodeCanAnswer(
  { payloadsAsOf }: VerifierSession,
  { query, system, strict }: QuickRequest,
): void {
  if (system || namedKinds(query).length > 0) throw unsupported('find system events');
  if (strict) throw unsupported('match strictly');
  if (payloadsAsOf) throw unsupported('account for payloads at a past date');
}

function unsupported(task: string): QedError {
  return new QedError('search-unsupported', `a quick search cannot ${task}`, {
    hint: 'Run a complete search: omit --quick, or call search instead of quickSearch.',
  });
}
