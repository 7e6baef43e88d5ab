// What the node has answered so far in a quick search, and its description.
import { QedError } from '../../../base/errors.ts';
import { checkFromError } from '../../../base/verdict.ts';
import { describeRules } from '../../../search/explain.ts';
import { type Timed } from '../../../search/time-order.ts';
import {
  LANGUAGE_VERSION,
  NOTHING_UNSEARCHED,
  type SearchResponse,
  type Unsearched,
} from '../../../search/wire.ts';
import { conclude, HOLDS_NOT_CHECKED, requireComplete, type Check } from '../../../verify/checks.ts';
import { type Session } from '../../session.ts';
import { type QuickStatus } from '../api.ts';
import { acceptEmptyLog, EMPTY_LOG, EMPTY_LOG_CHECKS } from '../empty-log.ts';
import { type ProvenScope } from '../source.ts';
import { strategyChecks } from '../strategy.ts';
import { formatCursor, remainingVersions } from './cursor.ts';
import { type QuickRequest } from './request.ts';
import { CAUSES, describeUnsearched } from '../unsearched.ts';

const OTHER_LANGUAGE_HINT =
  'The node has another version of the query language, so a complete search can give another result.';

export class NodeProgress {
  /** The matches that were returned, or the node's count. */
  matches = 0;
  /** The version of the snapshot. */
  at = -1;
  /** The last match that was returned, by this run or before its cursor. */
  last: Timed | undefined;
  /** False once a response names another version of the query language. */
  isSameLanguage = true;
  readonly #session: Session;
  readonly #request: QuickRequest;
  readonly #unsearched = { ...NOTHING_UNSEARCHED };
  #notes: SearchResponse['notes'] | undefined;
  #scope: ProvenScope | undefined;
  /** The node's cursor after `last`: null at the end, and undefined within a page. */
  #next: string | null | undefined;
  #isCount = false;
  #isLogEmpty = false;
  #failure: Check | undefined;

  constructor(session: Session, request: QuickRequest) {
    this.#session = session;
    this.#request = request;
    this.last = request.cursor?.last;
  }

  /** The versions to search. */
  get versions(): QuickStatus['searched'] {
    return remainingVersions(this.#request, this.at, this.#request.cursor);
  }

  begin(scope: ProvenScope): void {
    const latest = scope.pinned.signedSnapshot.snapshot.version;
    this.#scope = scope;
    this.at = this.#request.cursor?.at ?? latest;
    // The rules are proven only up to there.
    if (this.at > latest)
      throw new QedError(
        'version-unknown',
        `the cursor is for version ${this.at}, but the node has only ${latest}`,
      );
  }

  /** Throws for a withheld payload, before the search passes it. */
  receive({ language, notes, unsearched }: SearchResponse): void {
    this.isSameLanguage &&= language === LANGUAGE_VERSION;
    this.#notes ??= notes;
    // Every page by time covers the whole scope.
    const combine = this.#request.sort === 'time' ? Math.max : (a: number, b: number) => a + b;
    for (const cause of CAUSES) this.#unsearched[cause] = combine(this.#unsearched[cause], unsearched[cause]);
    requireComplete(this.#session, this.#payloadChecks);
  }

  /** Counts an event that the node has returned, but the client cannot evaluate. */
  skip(cause: keyof Unsearched): void {
    this.#unsearched[cause]++;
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

  finishCount(count: number): void {
    this.matches = count;
    this.#isCount = true;
    this.#next = null;
  }

  finishEmptyLog(): void {
    this.#isLogEmpty = true;
    acceptEmptyLog(this.#session);
  }

  fail(error: unknown): void {
    this.#failure = checkFromError('search', error);
  }

  get status(): QuickStatus {
    const { matches, at, last, isSameLanguage } = this;
    const { query, now, limit } = this.#request;
    const [scope, next] = [this.#scope, this.#next];
    const rules = scope?.owner ? describeRules(query, scope.owner.history) : [];
    const withoutScope = this.#isLogEmpty ? EMPTY_LOG : 'nothing was searched';
    const headline = scope && limit > 0 ? this.#describeAnswer(scope) : withoutScope;
    const caveats = [
      ...(scope?.checks ?? []).map(({ message }) => message),
      ...describeUnsearched(this.#unsearched),
    ];
    const summary = [headline, ...caveats].join('; ');
    const checks = scope
      ? [...scope.pinned.checks, ...strategyChecks('node', summary), ...scope.checks, ...this.#payloadChecks]
      : [];
    if (this.#isLogEmpty) checks.push(...EMPTY_LOG_CHECKS);
    // The node only counts expired payloads, so their tenants and dates are unknown.
    const notChecked = this.#unsearched.expired > 0 ? [HOLDS_NOT_CHECKED] : [];
    return {
      ...conclude(this.#session, ['search'], checks.concat(this.#failure ?? []), notChecked),
      strategy: 'node',
      matches,
      cursor: last && typeof next === 'string' ? formatCursor({ at, now, last, next }) : undefined,
      searched: this.#searched,
      snapshotVersion: at,
      isSameLanguage,
      unsearched: { ...this.#unsearched },
      headline,
      caveats,
      summary,
      rules,
      notes: this.#notes ?? [],
      hints: [
        ...(scope?.isScopeEmpty ? [`The log's index has no events in ${scope.scope}.`] : []),
        ...(isSameLanguage ? [] : [OTHER_LANGUAGE_HINT]),
      ],
    };
  }

  get #searched(): QuickStatus['searched'] {
    const { from, to } = this.versions;
    const { sort, order } = this.#request;
    if (sort === 'version' && this.#next === null) return { from, to };
    if (sort === 'time' || !this.last) return { from: to + 1, to };
    return order === 'asc' ? { from, to: this.last.version } : { from: this.last.version, to };
  }

  get #payloadChecks(): readonly Check[] {
    const { withheld } = this.#unsearched;
    const message = `${withheld} withheld: missing on the node, but neither erased nor expired`;
    return withheld > 0
      ? [{ name: 'payloads', status: 'incomplete', code: 'payload-withheld', message }]
      : [];
  }

  #describeAnswer({ scope }: ProvenScope): string {
    const { matches } = this;
    const found = `${matches} ${matches === 1 ? 'match' : 'matches'} in ${scope}`;
    if (this.#isCount || matches === 0 || !this.#session.trust)
      return `the node reports ${found}, without proof`;
    return `${found} ${matches === 1 ? 'is' : 'are'} authentic; others may be missing`;
  }
}
