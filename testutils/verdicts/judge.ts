// The oracle. An answer equals the truth, or is refused, or has a caveat for each difference.
// A caveat covers only the differences that its own cause explains.
import { QedError, type LoggedEvent } from '../../src/client/index.ts';
import { type Answer } from './ask.ts';
import { isHonest } from './faults.ts';
import { type FaultyLog } from './faulty-log.ts';
import { dutyFor, labelsOf, payloadOf, type Entry } from './history.ts';
import { candidatesOf, isAnswer, readsWholeRange, type Question } from './questions.ts';

const CAVEATS = [
  'relies on the index',
  'holds are not checked',
  'a payload is withheld',
  'the history is not complete',
  'rules may have missed events',
  'only inclusion is proven',
  'some events could not be searched',
] as const;
type Caveat = (typeof CAVEATS)[number];

/** The answer equals the truth. Only a search calls itself complete. */
export const TRUTHS = ['true', 'complete by the index', 'complete'] as const;
export const OUTCOMES = [...TRUTHS, 'failed', 'refused', 'another count', ...CAVEATS] as const;
export type Outcome = (typeof OUTCOMES)[number];

export interface Judgement {
  /** The caveats among them were needed, not merely present. */
  readonly outcomes: readonly Outcome[];
  readonly violations: readonly string[];
}

interface Case {
  readonly log: FaultyLog;
  readonly question: Question;
  readonly answer: Answer;
}

/** `hollow` is an event that was returned without the payload that the log owes. */
type Difference = 'missing' | 'surplus' | 'hollow';

/** `allowsShortcut` is true if the client was free to read a tenant's chain instead of scanning. */
export function judge(log: FaultyLog, answer: Answer | QedError, allowsShortcut = false): Judgement {
  if (answer instanceof QedError) return judgeError(log, answer);
  if (answer.verdict.status === 'failed') return { outcomes: [], violations: ['a failure was not thrown'] };
  // A file proves a search term only if it has the whole result, and shows that the rule exists.
  if (labelClaimed(answer) && answer.verdict.status === 'incomplete')
    return { outcomes: ['refused'], violations: [] };
  const one = { log, question: answer.question, answer };
  const { outcomes, violations } =
    typeof answer.result === 'number' ? judgeCount(one, answer.result) : judgeEvents(one, answer.result);
  const { status, reliesOnIndex } = answer.verdict;
  const isComplete = answer.search !== undefined && status === 'verified';
  const truth = isComplete ? (reliesOnIndex ? 'complete by the index' : 'complete') : 'true';
  return {
    outcomes: outcomes.length > 0 ? outcomes : [truth],
    violations: [...violations, ...checkStrength(one, allowsShortcut)],
  };
}

/** Only a false index can be proven false. A withheld payload merely prevents a check. */
function judgeError({ fault }: FaultyLog, { kind, code }: QedError): Judgement {
  if (kind === 'verification' && (fault.unlinked ?? fault.decoy))
    return { outcomes: ['failed'], violations: [] };
  if (code === 'payload-withheld' && fault.withholds) return { outcomes: ['refused'], violations: [] };
  return { outcomes: [], violations: [`no fault explains the error ${code}`] };
}

/** Finds the opposite mistake. Needless caveats teach readers to ignore all of them. */
function* checkStrength({ log, question, answer }: Case, allowsShortcut: boolean): Generator<string> {
  const { search, verdict } = answer;
  if (search && verdict.status !== 'verified' && /, complete\b/.test(search.headline))
    yield `the headline says complete, but the verdict is ${verdict.status}`;
  if (!isHonest(log.fault)) return;
  if (verdict.status === 'incomplete') yield 'an honest log has an incomplete verdict';
  const { method, credential, query, from, to, period, limit } = question;
  if (!search || method === 'saved search' || credential === 'label token') return;
  if (verdict.status !== 'verified' && !search.isScopeEmpty) yield 'an honest search is not verified';
  const isUnbounded = [from, to, period, limit].every((bound) => bound === undefined);
  const isScan =
    search.strategy === 'scan' || (credential === 'unbound key' && 'word' in query && !allowsShortcut);
  if (isUnbounded && isScan && verdict.reliesOnIndex) yield 'a full scan relies on the index';
}

function judgeEvents(one: Case, events: readonly LoggedEvent[]): Judgement {
  const { log, question, answer } = one;
  const { history } = log;
  const versions = events.map(({ version }) => version);
  const sign = question.order === 'asc' ? 1 : -1;
  const end = events.length === question.limit ? sign * versions.at(-1)! : Infinity;
  const candidates = candidatesOf(history, question).filter(({ version }) => sign * version <= end);
  const violations = events.flatMap((event, i) => {
    const entry = candidates.find(({ version }) => version === event.version);
    if (!entry) return `version ${event.version} is outside the request`;
    if (entry.type === 'event' && event.text !== undefined && event.text !== payloadOf(entry))
      return `version ${event.version} has another payload`;
    const isInOrder = i === 0 || sign * event.version > sign * versions[i - 1]! || readsWholeRange(question);
    return isInOrder ? [] : `version ${event.version} is out of order`;
  });
  const needed: Caveat[] = [];
  for (const entry of candidates) {
    const difference = differenceAt(
      one,
      entry,
      events.find(({ version }) => version === entry.version),
    );
    if (!difference) continue;
    const caveat = coverFor(one, entry, difference);
    if (caveat) needed.push(caveat);
    else violations.push(`version ${entry.version} is ${difference}`);
  }
  const unsearched = needed.filter((caveat) => caveat === 'some events could not be searched').length;
  if (unsearched > (answer.unknown ?? Infinity))
    violations.push(`${unsearched} unreadable matches are missing`);
  return { outcomes: needed, violations };
}

/** A count must be that of some list of events whose differences are all covered. */
function judgeCount(one: Case, count: number): Judgement {
  const { history } = one.log;
  const candidates = candidatesOf(history, one.question);
  const truth = candidates.filter((entry) => isAnswer(history, entry, one.question));
  const others = candidates.filter((entry) => !truth.includes(entry));
  const omissible = truth.flatMap((entry) => coverFor(one, entry, 'missing') ?? []);
  const unsearched = omissible.filter((caveat) => caveat === 'some events could not be searched').length;
  const least = truth.length - omissible.length + Math.max(0, unsearched - one.answer.unknown!);
  const most =
    truth.length + others.filter((entry) => isGuess(one, entry) || coverFor(one, entry, 'surplus')).length;
  return {
    // Which of the possible caveats a count has needed cannot be told.
    outcomes: count === truth.length ? [] : ['another count'],
    violations: count < least || count > most ? [`the count is ${count}, not ${least} to ${most}`] : [],
  };
}

function differenceAt(one: Case, entry: Entry, found: LoggedEvent | undefined): Difference | undefined {
  const { history } = one.log;
  const isTrue = isAnswer(history, entry, one.question);
  if (!found) return isTrue ? 'missing' : undefined;
  // The verdict on one event is about its version. A label only selects the chain to read.
  if (!isTrue && !isGuess(one, entry) && one.question.method !== 'event') return 'surplus';
  return found.text === undefined && dutyFor(history, entry) !== 'released' ? 'hollow' : undefined;
}

/**
 * True if an event without a payload may be returned although it does not match. A search places
 * it at its log time, and a complete export keeps it if it has the labels.
 */
function isGuess({ log, question }: Case, entry: Entry): boolean {
  const isAbsent =
    log.gone.has(entry.version) || (log.fault.withholds === true && log.fault.victim === entry);
  return isAbsent && isAnswer(log.history, entry, question, entry.time);
}

/** The first caveat of the answer that explains this difference. */
function coverFor(one: Case, entry: Entry, difference: Difference): Caveat | undefined {
  const { log, question, answer } = one;
  const { status, reliesOnIndex, notChecked } = answer.verdict;
  const { fault, history } = log;
  const isMissing = difference === 'missing';
  const isWithheld = fault.withholds === true && fault.victim === entry && difference !== 'surplus';
  const isGone = isMissing && log.gone.has(entry.version);
  const isMisindexed = isMisindexedBy(log, entry, difference);
  const label = question.scope ?? labelClaimed(answer);
  const isUnlabelled = isMissing && label !== undefined && !labelsOf(history, entry).includes(label);
  const omitsHolds = notChecked.includes('holds-and-extensions');
  const omitsUnlabelled = answer.source === 'file' && notChecked.includes('unlabelled-events');
  const provesInclusionOnly =
    status !== 'verified' && ['quick search', 'saved search'].includes(question.method);
  // A file of inclusion proofs claims neither that its events match nor that it has their payloads.
  const isInclusionFile = answer.source === 'file' && status === 'partial';
  // A quick search claims that its rows are authentic, and not that it knows every rule.
  const isMisread = question.method === 'quick search' && fault.unlinked?.entry.type === 'rules';
  const covers: Record<Caveat, boolean> = {
    'relies on the index': isMisindexed && reliesOnIndex !== undefined,
    'holds are not checked': isWithheld && dutyFor(history, entry) === 'held' && omitsHolds,
    'a payload is withheld': isWithheld && status === 'incomplete',
    'the history is not complete': isUnlabelled && answer.source === 'log' && status !== 'verified',
    'rules may have missed events': isUnlabelled && omitsUnlabelled,
    'only inclusion is proven':
      (isMissing || isInclusionFile || isMisread) &&
      (isGone || isWithheld || isMisindexed) &&
      provesInclusionOnly,
    'some events could not be searched': isGone && !isUnlabelled && (answer.unknown ?? 0) > 0,
  };
  return CAVEATS.find((caveat) => covers[caveat]);
}

/** The label that a file offers in place of the search term that its recipient has named. */
function labelClaimed({ question: { method, query } }: Answer): string | undefined {
  return method === 'saved labels' && 'field' in query ? `${query.field}:${query.value}` : undefined;
}

/** True if a false index can cause this difference. */
function isMisindexedBy({ fault }: FaultyLog, entry: Entry, difference: Difference): boolean {
  const { victim, unlinked, decoy } = fault;
  if (decoy) return entry === victim && difference !== 'hollow';
  if (!unlinked) return false;
  if (entry === unlinked.entry) return difference === 'missing';
  if (unlinked.entry.type === 'retention') return entry === victim && difference !== 'surplus';
  // Rules decide what a query means for every event of their tenant, or of all that inherit them.
  const isRuled = entry.type === 'event' && [null, entry.tenant].includes(unlinked.entry.tenant);
  return unlinked.entry.type === 'rules' && isRuled && difference !== 'hollow';
}
