// What the node has answered so far in a quick search, and the resulting verdict.
import { QedError } from '../../../base/errors.ts';
import { checkFromError } from '../../../base/verdict.ts';
import { type Timed } from '../../time-order.ts';
import { LANGUAGE_VERSION, NOTHING_UNSEARCHED, type SearchResponse, type Unsearched } from '../../wire.ts';
import { conclude, requireComplete, passed, type Check, type Checked } from '../../../verify/checks.ts';
import { type Caveat } from '../../../verify/caveats.ts';
import { acceptEmptyLog, EMPTY_LOG_CHECKS } from '../empty-log.ts';
import { type ProvenScope } from '../source.ts';
import { formatCursor, remainingVersions } from './cursor.ts';
import { type QuickRequest } from './request.ts';
import { type NodeReport } from './slices.ts';
import { CAUSES } from '../unsearched.ts';
import { type RecordedSession } from '../../../verify/live/session.ts';
import { type InclusiveRange } from '../../../verify/queries/range.ts';
import { authenticIn } from '../../../verify/proof-record.ts';

const COMPLETENESS_UNCHECKED: Check = {
  name: 'completeness',
  status: 'partial',
  message: 'a quick search relies on the node for its counts, and to return every match',
};

/** The read-only view of a run, from which the client builds its status. */
export type NodeResult = Readonly<
  Pick<
    NodeProgress,
    | 'request'
    | 'scope'
    | 'matches'
    | 'isCount'
    | 'counting'
    | 'at'
    | 'cursor'
    | 'searched'
    | 'unsearched'
    | 'notes'
    | 'isSameLanguage'
    | 'isLogEmpty'
    | 'conclude'
  >
>;

export class NodeProgress {
  /** The number of matches that were returned, or the node's count. */
  matches = 0;
  /** The version of the snapshot. */
  at = -1;
  /** The last match that was returned, by this run or before its cursor. */
  last: Timed | undefined;
  /** False once a response names another version of the query language. */
  isSameLanguage = true;
  readonly #session: RecordedSession;
  readonly request: QuickRequest;
  readonly unsearched = { ...NOTHING_UNSEARCHED };
  notes: SearchResponse['notes'] | undefined;
  scope: ProvenScope | undefined;
  /** The node's cursor after `last`: null at the end, and undefined within a page. */
  #next: string | null | undefined;
  isCount = false;
  /** The versions that an unfinished count or sort has covered, and their total. */
  counting: { readonly read: number; readonly total: number } | undefined;
  isLogEmpty = false;
  #failure: Check | undefined;

  constructor(session: RecordedSession, request: QuickRequest) {
    this.#session = session;
    this.request = request;
    this.last = request.cursor?.last;
  }

  /** The versions to search. */
  get versions(): InclusiveRange {
    return remainingVersions(this.request, this.at, this.request.cursor);
  }

  begin(scope: ProvenScope): void {
    const latest = scope.pinned.signedSnapshot.snapshot.version;
    this.scope = scope;
    this.at = this.request.cursor?.at ?? latest;
    // The rules are proven only up to the latest version.
    if (this.at > latest)
      throw new QedError(
        'version-unknown',
        `the cursor is for version ${this.at}, but the node has only ${latest}`,
      );
  }

  /**
   * Records the node's report on a page. Throws for a withheld payload, before the search moves
   * past it.
   */
  receive({ language, notes, unsearched }: NodeReport): void {
    this.counting = undefined;
    this.isSameLanguage &&= language === LANGUAGE_VERSION;
    this.notes ??= notes;
    // Sorted by time, every page covers the whole scope, so the counts must not be added.
    const combine = this.request.sort === 'time' ? Math.max : (a: number, b: number) => a + b;
    for (const cause of CAUSES) this.unsearched[cause] = combine(this.unsearched[cause], unsearched[cause]);
    requireComplete(this.#session, this.#payloadChecks);
  }

  /** Counts an event that the node has returned, but the client cannot evaluate. */
  skip(cause: keyof Unsearched): void {
    this.unsearched[cause]++;
    requireComplete(this.#session, this.#payloadChecks);
  }

  advance({ version, searchTime }: Timed): void {
    this.matches++;
    this.last = { version, searchTime };
    this.#next = undefined;
  }

  endPage(next: string | null): void {
    this.#next = next;
  }

  advanceCount(read: number): void {
    const { from, to } = this.versions;
    this.counting = { read, total: to - from + 1 };
  }

  finishCount(count: number): void {
    this.matches = count;
    this.isCount = true;
    this.#next = null;
  }

  finishEmptyLog(): void {
    this.isLogEmpty = true;
    acceptEmptyLog(this.#session);
  }

  fail(error: unknown): void {
    this.#failure = checkFromError('search', error);
  }

  /** Returns the verdict. `summary` becomes the message of its `search` check. */
  conclude(summary: string): Checked {
    const { scope } = this;
    const checks = scope
      ? [
          ...scope.pinned.checks,
          passed('search', summary),
          COMPLETENESS_UNCHECKED,
          ...scope.checks,
          ...this.#payloadChecks,
        ]
      : [];
    if (this.isLogEmpty) checks.push(...EMPTY_LOG_CHECKS);
    // The node only counts expired payloads, so their tenants and dates are unknown.
    const caveats: Caveat[] = this.unsearched.expired > 0 ? ['holds-and-extensions'] : [];
    return conclude(
      this.#session,
      ['search'],
      checks.concat(this.#failure ?? []),
      caveats,
      authenticIn(this.at),
    );
  }

  /** Where to continue. Undefined within a page, and after the last one. */
  get cursor(): string | undefined {
    const { at, last } = this;
    const next = this.#next;
    return last && typeof next === 'string'
      ? formatCursor({ at, now: this.request.now, last, next })
      : undefined;
  }

  /** The versions in which the node reports no other match. */
  get searched(): InclusiveRange {
    const { from, to } = this.versions;
    const { sort, order } = this.request;
    if (sort === 'version' && this.#next === null) return { from, to };
    if (sort === 'time' || !this.last) return { from: to + 1, to };
    return order === 'asc' ? { from, to: this.last.version } : { from: this.last.version, to };
  }

  get #payloadChecks(): readonly Check[] {
    const { withheld } = this.unsearched;
    const message = `${withheld} withheld: missing on the node, but neither erased nor expired`;
    return withheld > 0
      ? [{ name: 'payloads', status: 'incomplete', code: 'payload-withheld', message }]
      : [];
  }
}
