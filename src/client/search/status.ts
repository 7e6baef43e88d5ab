// Describes the status of a complete search, and gathers advice while it runs. The verdict, and
// whether the result may be called complete, come from src/core/search/verify.
import { decisiveLabels } from '../../core/search/evaluate.ts';
import { describeRules, fasterForms } from '../../core/search/explain.ts';
import { type SearchedEvent } from '../../core/search/event.ts';
import { type ExportAdvice } from '../../core/search/label-form.ts';
import { NearMisses } from '../../core/search/notes/near-misses.ts';
import { EMPTY_TALLY, notesOf, type Note } from '../../core/search/notes/note.ts';
import { countByNotes } from '../../core/search/notes/option-notes.ts';
import { otherSpellings } from '../../core/search/notes/query-notes.ts';
import { requiredLabels } from '../../core/search/plan.ts';
import { rulesAt } from '../../core/search/rule-history.ts';
import { EMPTY_LOG } from '../../core/search/verify/empty-log.ts';
import { type SearchConclusion, type SearchObserver } from '../../core/search/verify/progress.ts';
import { SearchRun } from '../../core/search/verify/run.ts';
import { type Owner, type SearchRequest, type Source } from '../../core/search/verify/source.ts';
import { totalOf } from '../../core/search/verify/unsearched.ts';
import { describeInterval } from '../../core/verify/checks.ts';
import {
  BY_INDEX,
  byIndex,
  indexNotes,
  RELIES_ON_INDEX,
  type IndexReliance,
} from '../../core/verify/index-reliance.ts';
import { COMPLETENESS_HINT } from '../../core/verify/queries/matches.ts';
import { type Session } from '../session.ts';
import { type FieldCounts, type SearchBounds, type SearchOptions, type SearchStatus } from './api.ts';
import { unstatedLimits } from './limits.ts';
import { describeUnsearched } from './unsearched.ts';

/** Minimum size of a scan for which the user is told of faster ways. */
export const LONG_SCAN_EVENTS = 100_000;
/** Maximum number of label rules that a status names. Each tenant can have its own. */
const RULES_NAMED_MAX = 8;

/**
 * The hint for a search across tenants. The digests of labels depend on the name of their tenant,
 * which is stored with the payload.
 */
const TENANT_HINT =
  'An event without a payload is found by its labels only within its tenant: search with --tenant.';

/** The hint for a label token whose history may have gaps, which none of its queries can close. */
const WIDER_CREDENTIAL_HINT = 'A complete export needs a key or token for the whole tenant.';

const SHORTCUT_NOTE =
  "the tenant's chain was read instead of every version (to scan, use --no-quick, or the option scan)";

/** A run of a search, with its status. */
export class DescribedRun {
  readonly run: SearchRun;
  /** Why a saved file proves only inclusion, or how to get a complete one. */
  exportAdvice: ExportAdvice = { hint: COMPLETENESS_HINT, keepsQuery: false };
  readonly #request: SearchRequest;
  readonly #nearMisses: NearMisses | undefined;
  /** The label rules that the query has used. */
  readonly #rules = new Set<string>();
  /** The tenants whose rules are in `#rules`. */
  readonly #owners = new WeakSet<Owner>();
  readonly #countNotes: Note[] = [];
  #rulesChangedAt: number | undefined;

  /** `other` is a second observer of the run. */
  constructor(
    session: Session,
    request: SearchRequest,
    onProgress: SearchOptions['onProgress'],
    other: Partial<Omit<SearchObserver, 'report'>> = {},
  ) {
    this.#request = request;
    this.#nearMisses = request.notes ? new NearMisses(request) : undefined;
    this.run = new SearchRun(session, request, {
      begin: (source) => {
        this.#begin(source);
        other.begin?.(source);
      },
      observe: (read, isMatch) => {
        this.#observe(read.searched, read.owner, isMatch);
        other.observe?.(read, isMatch);
      },
      pass: (event) => other.pass?.(event),
      skip: () => {
        this.#nearMisses?.skip();
        other.skip?.();
      },
      report: () => onProgress?.(this.status),
    });
  }

  #begin({ owner, route, lengthOf }: Source): void {
    if (owner) this.#nameRules(owner);
    // The search may skip the chains of other spellings of its numbers.
    for (const spelling of otherSpellings(this.#request.query))
      if (requiredLabels(spelling).some((label) => (lengthOf?.(label) ?? 0) > 0))
        this.#nearMisses?.addNumber(spelling);
    if (route === 'label-chains')
      this.#nearMisses?.narrow(rulesAt(owner?.history ?? [], Infinity).map(({ name }) => name));
  }

  #observe(event: SearchedEvent, owner: Owner, isMatch: boolean): void {
    this.#nameRules(owner);
    this.#nearMisses?.observe(event, isMatch);
  }

  #nameRules(owner: Owner): void {
    if (this.#owners.has(owner)) return;
    this.#owners.add(owner);
    const changedAt = owner.history.at(-1)?.version;
    if (changedAt !== undefined) this.#rulesChangedAt = Math.max(changedAt, this.#rulesChangedAt ?? 0);
    for (const rule of describeRules(this.#request.query, owner.history))
      this.#rules.add(this.#rules.size < RULES_NAMED_MAX || this.#rules.has(rule) ? rule : 'other rules');
  }

  /** Adds the notes on a count by a field, given the matches that had no value. */
  noteCount(field: string, { missing, unreadable }: Pick<FieldCounts, 'missing' | 'unreadable'>): void {
    for (const note of countByNotes(field, this.run.result.matches - unreadable, missing))
      this.#countNotes.push({ ...note, added: 0, removed: 0, isPartial: unreadable > 0 });
  }

  get status(): SearchStatus {
    const { result } = this.run;
    const { source, matches, saved } = result;
    const next = this.#next;
    const withoutSource = result.isLogEmpty ? EMPTY_LOG : 'nothing was searched';
    // The summary states the verdict's reliance on the index, and the verdict quotes the summary.
    const summary = source ? this.#summarize(source, result.conclude('').verdict) : withoutSource;
    const conclusion = result.conclude(summary);
    const advice = saved === 'inclusion' ? this.exportAdvice : undefined;
    const hasGaps = source?.checks.some(({ name }) => name === 'completeness') === true;
    const tally = this.#nearMisses?.tally() ?? EMPTY_TALLY;
    const isBounded = Object.values(this.#request.bounds).some((bound) => bound !== undefined);
    const needsTenant = result.hasUnknownTenant && decisiveLabels(this.#request.query).length > 0;
    return {
      verified: conclusion.verified,
      verdict: conclusion.verdict,
      headline: source ? this.#headline(source, conclusion) : summary,
      caveats: [
        ...(advice ? ['the file cannot prove that none is missing'] : []),
        ...(source?.checks ?? []).map(({ message }) => message),
        ...this.#describePlaced(),
        ...describeUnsearched(result.unsearched),
        ...unstatedLimits(conclusion.verdict).map((limit) => `not checked: ${limit}`),
      ],
      strategy: result.strategy,
      matches,
      unreadableMatches: result.unreadableMatches,
      unknown: totalOf(result.unsearched),
      placedAtLogTime: result.placedAtLogTime,
      undated: result.undated,
      read: result.read,
      total: result.total,
      searched: result.searched,
      checkpoint: result.checkpoint,
      next,
      isScopeEmpty: result.isScopeEmpty,
      summary,
      notice: source && next && noticeOf(this.#request, source),
      notes: [...notesOf(tally, { isFinished: !next, isBounded }), ...this.#countNotes],
      tally,
      rules: [...this.#rules],
      rulesChangedAt: this.#rulesChangedAt,
      hints: [
        ...(source && !next && matches === 0 ? this.#explainEmpty(source) : []),
        ...(needsTenant ? [TENANT_HINT] : []),
        ...(advice ? [hasGaps ? WIDER_CREDENTIAL_HINT : advice.hint] : []),
      ],
      saved,
      completeQuery: hasGaps ? undefined : advice && (advice.keepsQuery ? this.#request.text : ''),
    };
  }

  get #next(): SearchBounds | undefined {
    const { isLogEmpty, source, unread } = this.run.result;
    if (isLogEmpty) return undefined;
    const { bounds } = this.#request;
    // An age such as 1h must not move between the parts of a search.
    const [since, until] = [bounds.since, bounds.until].map((at) => (at === undefined ? at : new Date(at)));
    return source ? unread && { ...unread, since, until } : { ...bounds, since, until };
  }

  get #found(): string {
    const { matches } = this.run.result;
    return `${this.#next ? 'at least ' : ''}${matches} ${matches === 1 ? 'match' : 'matches'}`;
  }

  #headline({ scope }: Source, { verified, verdict, isComplete }: SearchConclusion): string {
    const found = `${this.#found} in ${scope}`;
    if (isComplete) return `${found}, complete${verdict.reliesOnIndex ? ` ${BY_INDEX}` : ''}`;
    return verified ? byIndex(found, verdict) : found;
  }

  #summarize({ scope, checks, route }: Source, reliance: IndexReliance): string {
    const { searched, unsearched, saved } = this.run.result;
    const system = this.#request.system ? ' with system events' : '';
    const where = `${scope}${system} ${describeInterval(searched)}, ${describeTime(this.#request)}`;
    const parts = [`${this.#found} in ${where}`, ...checks.map(({ message }) => message), ...this.#rules];
    parts.push(...this.#describePlaced(), ...describeUnsearched(unsearched));
    if (saved === 'completeness')
      parts.push(`the file proves completeness${reliance.reliesOnIndex ? `, which ${RELIES_ON_INDEX}` : ''}`);
    else parts.push(...indexNotes(reliance));
    // A scan would not strengthen a saved file.
    if (route === 'shortcut' && !saved) parts.push(SHORTCUT_NOTE);
    if (saved === 'inclusion') parts.push('the file proves inclusion, but not completeness');
    return parts.join('; ');
  }

  #describePlaced(): string[] {
    const placed = Math.max(this.run.result.placedAtLogTime, this.run.result.chartedAtLogTime);
    if (placed === 0) return [];
    return [
      placed === 1 ? '1 event was placed at its log time' : `${placed} events were placed at their log time`,
    ];
  }

  #explainEmpty({ scope, checks }: Source): readonly string[] {
    const { strategy, hasReadAll, isScopeEmpty, from, snapshotVersion } = this.run.result;
    // After a partial scan, only the index says that the scope is empty, and the verdict does not.
    const isCovered = checks.length === 0 && (strategy === 'chains' || hasReadAll);
    if (isScopeEmpty) return [`${isCovered ? 'There are' : "The log's index has"} no events in ${scope}.`];
    if (from > snapshotVersion)
      return [`The log ends at version ${snapshotVersion}, before version ${from}.`];
    return [];
  }
}

/** The notice of a long scan gives its size, and how to shorten it. */
export function noticeOf(
  request: SearchRequest,
  { total, owner, equivalent }: Pick<Source, 'total' | 'owner' | 'equivalent'>,
): string | undefined {
  if (total < LONG_SCAN_EVENTS || equivalent) return undefined;
  const forms = fasterForms(request, owner?.history);
  const advice = forms.length > 0 ? ` To read fewer, ${forms.join(', or ')}.` : '';
  return `Scanning up to ${total} events.${advice}`;
}

function describeTime({ bounds, time }: SearchRequest): string {
  const ends = (['since', 'until'] as const)
    .map((name) => (bounds[name] === undefined ? '' : ` ${name} ${new Date(bounds[name]).toISOString()}`))
    .join('');
  return `by ${time} time${ends}`;
}
