// What a search has proven so far, and its description.
import { checkFromError } from '../../base/verdict.ts';
import { countPayload, countPayloads, labelsOf, type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { decisiveLabels } from '../../search/evaluate.ts';
import { type SearchedEvent } from '../../search/event.ts';
import { dependsOnRules, describeRules, fasterForms } from '../../search/explain.ts';
import { type ExportAdvice } from '../../search/label-form.ts';
import { NearMisses } from '../../search/notes/near-misses.ts';
import { EMPTY_TALLY, notesOf, type Note } from '../../search/notes/note.ts';
import { countByNotes } from '../../search/notes/option-notes.ts';
import { rulesAt } from '../../search/rule-history.ts';
import { isByEventTime } from '../../search/time.ts';
import {
  conclude,
  describeInterval,
  passed,
  requireComplete,
  type Check,
  type Checked,
} from '../../verify/checks.ts';
import {
  BY_INDEX,
  byIndex,
  indexNotes,
  RELIES_ON_INDEX,
  type IndexClaim,
} from '../../verify/index-reliance.ts';
import { countsCheck } from '../../verify/logged-event.ts';
import { COMPLETENESS_HINT, INCLUSION_ONLY } from '../../verify/queries/matches.ts';
import { type Session } from '../session.ts';
import { type FieldCounts, type SearchBounds, type SearchStatus } from './api.ts';
import { acceptEmptyLog, EMPTY_LOG, EMPTY_LOG_CHECKS } from './empty-log.ts';
import { type Exclusion, type Owner, type SearchRequest, type Source } from './source.ts';
import { strategyChecks } from './strategy.ts';
import { NOTHING_UNSEARCHED } from '../../search/wire.ts';
import { describeUnsearched, totalOf } from './unsearched.ts';

const LONG_SCAN_EVENTS = 100_000;
/** Each tenant can have its own rules. */
const RULES_NAMED_MAX = 8;

/** The digests of labels depend on the name of their tenant, which is stored with the payload. */
const TENANT_HINT =
  'An event without a payload is found by its labels only within its tenant: search with --tenant.';

export class Progress {
  matches = 0;
  read = 0;
  placedAtLogTime = 0;
  /** The matches without a payload, among the events read. */
  unreadableMatches = 0;
  /** Set once an event could not be searched whose tenant is unknown. */
  hasUnknownTenant = false;
  /** The matches that a histogram by event time shows at their log time. */
  chartedAtLogTime = 0;
  undated = 0;
  /** The first version to search. */
  from: number;
  /** Every version up to this one, in the order of the search, is evaluated. */
  reached: number | undefined;
  /** What a saved file proves. */
  saved: SearchStatus['saved'];
  /** Why the file proves only inclusion, or how to get a complete one. */
  exportAdvice: ExportAdvice = { hint: COMPLETENESS_HINT, keepsQuery: false };
  /** `chains` once any part of the result comes from chains. */
  strategy: Source['strategy'] = 'scan';
  readonly payloads = countPayloads();
  readonly unsearched = { ...NOTHING_UNSEARCHED };
  readonly request: SearchRequest;
  readonly session: Session;
  readonly #nearMisses: NearMisses | undefined;
  /** The rules that the query has used, and the tenants whose rules they include. */
  readonly #rules = new Set<string>();
  readonly #owners = new WeakSet<Owner>();
  #source: Source | undefined;
  readonly #countNotes: Note[] = [];
  #total = 0;
  /** The events of the scope that the sieve has excluded. */
  #excluded = 0;
  #rulesChangedAt: number | undefined;
  #isLogEmpty = false;
  #failure: Check | undefined;

  constructor(session: Session, request: SearchRequest) {
    this.session = session;
    this.request = request;
    this.from = request.bounds.from ?? 0;
    this.#nearMisses = request.notes ? new NearMisses(request) : undefined;
  }

  /** A search that follows the log has one source for each poll. */
  begin(source: Source): void {
    this.#source = source;
    if (source.strategy !== 'scan') this.strategy = source.strategy;
    this.#total = this.read + source.total;
    if (source.owner) this.#nameRules(source.owner);
    for (const spelling of source.indexedSpellings ?? []) this.#nearMisses?.addNumber(spelling);
    if (source.isNarrowed)
      this.#nearMisses?.narrow(rulesAt(source.owner?.history ?? [], Infinity).map(({ name }) => name));
    this.report();
  }

  /** Takes only events of the scope, so that notes and rules tell nothing of other tenants. */
  observe(event: SearchedEvent, owner: Owner, isMatch: boolean): void {
    this.#nameRules(owner);
    this.#nearMisses?.observe(event, isMatch);
  }

  #nameRules(owner: Owner): void {
    if (this.#owners.has(owner)) return;
    this.#owners.add(owner);
    const changedAt = owner.history.at(-1)?.version;
    if (changedAt !== undefined) this.#rulesChangedAt = Math.max(changedAt, this.#rulesChangedAt ?? 0);
    for (const rule of describeRules(this.request.query, owner.history))
      this.#rules.add(this.#rules.size < RULES_NAMED_MAX || this.#rules.has(rule) ? rule : 'other rules');
  }

  /** Throws for a withheld payload, before the search passes it. */
  countPayload(event: VerifiedEvent): void {
    if (event.status) countPayload(this.payloads, event.status, labelsOf(event));
    if (event.status === 'withheld') requireComplete(this.session, [countsCheck(this.payloads)]);
  }

  /** Only where event time decides the result, because reading it parses the payload. */
  countTime(event: SearchedEvent): void {
    const { request } = this;
    const isDecisive = isByEventTime(request) || (request.sort === 'time' && request.time === 'event');
    if (isDecisive && event.isPlacedAtLogTime()) this.placedAtLogTime++;
  }

  exclude({ version, isInScope }: Exclusion): void {
    if (isInScope) {
      this.#excluded++;
      this.payloads.present++;
      this.#nearMisses?.skip();
    }
    this.advance(version);
  }

  advance(version: number): void {
    this.reached = version;
    if (++this.read === this.#total) this.finish();
  }

  finish(): void {
    const { from, to } = this.#interval;
    this.reached = this.request.order === 'asc' ? to : from;
  }

  /** Call it after counting by a field, with the matches that gave no value. */
  noteCount(field: string, { missing, unreadable }: Pick<FieldCounts, 'missing' | 'unreadable'>): void {
    for (const note of countByNotes(field, this.matches - unreadable, missing))
      this.#countNotes.push({ ...note, added: 0, removed: 0, isPartial: unreadable > 0 });
  }

  finishEmptyLog(): void {
    this.#isLogEmpty = true;
    acceptEmptyLog(this.session);
  }

  fail(error: unknown): void {
    this.#failure = checkFromError('search', error);
  }

  report(): void {
    this.request.onProgress?.(this.status);
  }

  mustStop(): boolean {
    const { limit, budget, signal } = this.request;
    return this.matches >= limit || this.read >= budget || signal?.aborted === true;
  }

  /** -1 until the search has begun. */
  get snapshotVersion(): number {
    return this.#source?.pinned.signedSnapshot.snapshot.version ?? -1;
  }

  get searched(): SearchStatus['searched'] {
    const { from, to } = this.#interval;
    if (this.request.order === 'asc') return { from, to: this.reached ?? from - 1 };
    return { from: this.reached ?? to + 1, to };
  }

  get status(): SearchStatus {
    const { matches, read, searched } = this;
    const [source, next] = [this.#source, this.#next];
    const withoutSource = this.#isLogEmpty ? EMPTY_LOG : 'nothing was searched';
    const summary = source ? this.#summarize(source) : withoutSource;
    const advice = this.saved === 'inclusion' ? this.exportAdvice : undefined;
    const checks = source
      ? [
          ...source.pinned.checks,
          ...strategyChecks(this.strategy, summary, this.#usesIndexedRules(source)),
          ...source.checks,
          ...(this.#excluded > 0 ? [sieveCheck(this.#excluded)] : []),
          countsCheck(this.payloads),
          ...(advice ? [INCLUSION_ONLY] : []),
        ]
      : [];
    if (this.#isLogEmpty) checks.push(...EMPTY_LOG_CHECKS);
    const checked = conclude(this.session, ['search'], checks.concat(this.#failure ?? []));
    const tally = this.#nearMisses?.tally() ?? EMPTY_TALLY;
    const isBounded = Object.values(this.request.bounds).some((bound) => bound !== undefined);
    return {
      ...checked,
      headline: source ? this.#headline(source, checked) : summary,
      caveats: [
        ...(advice ? ['the file cannot prove that none is missing'] : []),
        ...(source?.checks ?? []).map(({ message }) => message),
        ...this.#describePlaced(),
        ...describeUnsearched(this.unsearched),
      ],
      strategy: this.strategy,
      matches,
      unreadableMatches: this.unreadableMatches,
      unknown: totalOf(this.unsearched),
      placedAtLogTime: this.placedAtLogTime,
      undated: this.undated,
      read,
      total: this.#total,
      searched,
      next,
      isScopeEmpty: this.#isScopeEmpty,
      summary,
      notice: source && next && this.#notice(source),
      notes: [...notesOf(tally, { isFinished: !next, isBounded }), ...this.#countNotes],
      tally,
      rules: [...this.#rules],
      rulesChangedAt: this.#rulesChangedAt,
      hints: [
        ...(source && !next && matches === 0 ? this.#hints(source) : []),
        ...(this.#needsTenant ? [TENANT_HINT] : []),
        ...(advice ? [advice.hint] : []),
      ],
      saved: this.saved,
      completeQuery: advice && (advice.keepsQuery ? this.request.text : ''),
    };
  }

  get #needsTenant(): boolean {
    return this.hasUnknownTenant && decisiveLabels(this.request.query).length > 0;
  }

  /** A scan by version can find events that the index lacks. */
  get #isScopeEmpty(): boolean {
    if (this.#isLogEmpty) return true;
    return this.#source?.isScopeEmpty === true && Object.values(this.payloads).every((count) => count === 0);
  }

  /** A scan checks the chain of rules only against the versions that it reads. */
  #usesIndexedRules(source: Source): boolean {
    return !this.#hasReadAll(source) && dependsOnRules(this.request);
  }

  #indexClaim(source: Source): IndexClaim | undefined {
    const relies = this.strategy === 'chains' || this.#usesIndexedRules(source);
    return relies && this.session.trust ? 'completeness' : undefined;
  }

  #hasReadAll({ strategy, pinned }: Source): boolean {
    return strategy === 'scan' && this.read > pinned.signedSnapshot.snapshot.version;
  }

  get #interval() {
    const [{ from }, { to = Infinity }] = [this, this.request.bounds];
    return { from, to: Math.max(from - 1, Math.min(to, this.snapshotVersion)) };
  }

  get #next(): SearchBounds | undefined {
    if (this.#isLogEmpty) return undefined;
    const { bounds, order } = this.request;
    // An age such as 1h must not move between the parts of a search.
    const [since, until] = [bounds.since, bounds.until].map((at) => (at === undefined ? at : new Date(at)));
    if (!this.#source) return { ...bounds, since, until };
    const { searched } = this;
    const rest = {
      ...this.#interval,
      ...(order === 'asc' ? { from: searched.to + 1 } : { to: searched.from - 1 }),
    };
    return rest.from > rest.to ? undefined : { ...rest, since, until };
  }

  get #found(): string {
    return `${this.#next ? 'at least ' : ''}${this.matches} ${this.matches === 1 ? 'match' : 'matches'}`;
  }

  #headline({ scope }: Source, { verified, verdict }: Checked): string {
    const found = `${this.#found} in ${scope}`;
    if (!verified) return found;
    if (this.#next || describeUnsearched(this.unsearched).length > 0) return byIndex(found, verdict);
    return `${found}, complete${verdict.reliesOnIndex ? ` ${BY_INDEX}` : ''}`;
  }

  #summarize(source: Source): string {
    const { scope } = source;
    const { request } = this;
    const system = request.system ? ' with system events' : '';
    const where = `${scope}${system} ${describeInterval(this.searched)}, ${describeTime(request)}`;
    const parts = [
      `${this.#found} in ${where}`,
      ...source.checks.map(({ message }) => message),
      ...this.#rules,
    ];
    parts.push(...this.#describePlaced(), ...describeUnsearched(this.unsearched));
    const reliesOnIndex = this.#indexClaim(source);
    if (this.saved === 'completeness')
      parts.push(`the file proves completeness${reliesOnIndex ? `, which ${RELIES_ON_INDEX}` : ''}`);
    else parts.push(...indexNotes({ reliesOnIndex }));
    if (this.saved === 'inclusion') parts.push('the file proves inclusion, but not completeness');
    return parts.join('; ');
  }

  #describePlaced(): string[] {
    const placed = Math.max(this.placedAtLogTime, this.chartedAtLogTime);
    if (placed === 0) return [];
    return [
      placed === 1 ? '1 event was placed at its log time' : `${placed} events were placed at their log time`,
    ];
  }

  #notice({ total, owner, equivalent }: Source): string | undefined {
    if (total < LONG_SCAN_EVENTS || equivalent) return undefined;
    const forms = fasterForms(this.request, owner?.history);
    const advice = forms.length > 0 ? ` To read fewer, ${forms.join(', or ')}.` : '';
    return `Scanning up to ${total} events.${advice}`;
  }

  #hints(source: Source): readonly string[] {
    const { scope, pinned } = source;
    // Otherwise only the index says so, and the verdict does not mention it.
    const isCovered = source.checks.length === 0 && (this.strategy === 'chains' || this.#hasReadAll(source));
    if (this.#isScopeEmpty)
      return [`${isCovered ? 'There are' : "The log's index has"} no events in ${scope}.`];
    const { version } = pinned.signedSnapshot.snapshot;
    if (this.from > version) return [`The log ends at version ${version}, before version ${this.from}.`];
    return [];
  }
}

function sieveCheck(excluded: number): Check {
  const events = excluded === 1 ? '1 event was' : `${excluded} events were`;
  return passed(
    'sieve',
    `${events} hashed and excluded without parsing; derived labels were checked against the rules only on the other events`,
  );
}

function describeTime({ bounds, time }: SearchRequest): string {
  const ends = (['since', 'until'] as const)
    .map((name) => (bounds[name] === undefined ? '' : ` ${name} ${new Date(bounds[name]).toISOString()}`))
    .join('');
  return `by ${time} time${ends}`;
}
