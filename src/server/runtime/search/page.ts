// Answers a request for a page of matches.
import { hasCode } from '../../../core/base/errors.ts';
import { NOTHING_UNSEARCHED, type NodeNote, type Unsearched } from '../../../core/search/wire.ts';
import { AnswerMerger } from '../../storage/columns/merge.ts';
import { type Match, type PageRequest } from '../../storage/columns/question.ts';
import { type VersionRange } from '../../storage/sealed/object.ts';
import { FieldNotes } from './field-notes.ts';
import { readMatches, type ReadMatches } from './read-matches.ts';
import {
  addUnsearched,
  openSearch,
  runSteps,
  unsearchedIn,
  type SearchControl,
  type SearchRequest,
  type SearchRun,
  type SearchSource,
  type StepResult,
} from './run.ts';

export interface PageSearch extends SearchRequest {
  /** The page to return. Its `after` is the `next` of the previous page, in either sort order. */
  readonly page: PageRequest;
  readonly hasProof: boolean;
}

export interface FoundPage extends Pick<ReadMatches, 'events' | 'proof'> {
  /** The position after which the next page starts. Undefined at the end. */
  readonly next: Match | undefined;
  readonly unsearched: Unsearched;
  /** Only a first page has any. */
  readonly notes: readonly NodeNote[];
}

/** The matches of a page, before they are read. */
interface Selection extends Pick<FoundPage, 'next'> {
  readonly matches: readonly Match[];
  /** What the page leaves unsearched if it ends at this position. */
  readonly unsearchedUpTo: (next: Match | undefined) => Promise<Unsearched>;
}

/**
 * A page that times out ends at its last match, or at a multiple of this. Where its steps end
 * depends on the events of other tenants, which a cursor must not reveal.
 */
const CURSOR_WINDOW = 256;

export async function searchPage(
  source: SearchSource,
  request: PageSearch,
  control: SearchControl,
): Promise<FoundPage> {
  const { page, hasProof, at } = request;
  // Log times are in the order of versions.
  const isByVersion = page.sort === 'version' || request.range.time === 'log';
  const run = await openSearch(source, isByVersion ? remainderOf(request) : request, control);
  const fields = new FieldNotes(run);
  const selection = await (isByVersion ? selectByVersion : selectByTime)(run, page, fields);
  const { matches } = selection;
  const notes = page.after ? [] : await fields.notes(matches.length > 0, !selection.next);

  async function finish(): Promise<FoundPage> {
    const versions = matches.map(({ version }) => version);
    const { length, events, gone, proof } = await readMatches(run, versions, hasProof ? at : undefined);
    const next = length < matches.length ? matches[length - 1] : selection.next;
    return {
      events,
      proof,
      next,
      notes,
      unsearched: addUnsearched(await selection.unsearchedUpTo(next), gone),
    };
  }
  return run.schedule(finish, { signal: run.cancelled });
}

function remainderOf(request: PageSearch): SearchRequest {
  const { after, order } = request.page;
  if (!after) return request;
  return order === 'asc'
    ? { ...request, from: Math.max(request.from, after.version + 1) }
    : { ...request, to: Math.min(request.to, after.version - 1) };
}

async function selectByVersion(
  run: SearchRun,
  { order, limit }: PageRequest,
  fields: FieldNotes,
): Promise<Selection> {
  const sign = order === 'asc' ? 1 : -1;
  const results: StepResult[] = [];
  const matches: Match[] = [];
  let next: Match | undefined;
  try {
    await runSteps(run, {
      order,
      ask: () => ({
        page: { sort: 'version', order, limit: Math.max(1, limit - matches.length) },
        soughtFields: fields.sought(),
      }),
      visit(result) {
        const found = result.answers.flatMap((answer) => answer.matches);
        matches.push(
          ...found.sort((a, b) => sign * (a.version - b.version)).slice(0, limit - matches.length),
        );
        results.push(result);
        fields.observe(result);
      },
      isDone: () => matches.length === limit,
    });
    next = matches[limit - 1];
  } catch (error) {
    if (!hasCode(error, 'search-timeout') || results.length === 0) throw error;
    const boundary = boundaryOf(results.at(-1)!.range, order);
    const last = matches.at(-1);
    next = last && sign * last.version > sign * boundary ? last : { version: boundary, time: 0 };
    // A cursor that has not advanced would make a client loop for ever.
    if (isEmpty(partUpTo(run.question.scope, next, order))) throw error;
  }
  return { matches, next, unsearchedUpTo: (end) => countUnsearched(run, results, end, order) };
}

/** The last version of the last whole window, once this range has been searched. */
function boundaryOf({ first, end }: VersionRange, order: PageRequest['order']): number {
  return order === 'asc' ? end - (end % CURSOR_WINDOW) - 1 : Math.ceil(first / CURSOR_WINDOW) * CURSOR_WINDOW;
}

const isEmpty = ({ first, end }: VersionRange): boolean => first >= end;

function partUpTo(
  { first, end }: VersionRange,
  last: Match | undefined,
  order: PageRequest['order'],
): VersionRange {
  if (!last) return { first, end };
  return order === 'asc'
    ? { first, end: Math.min(end, last.version + 1) }
    : { first: Math.max(first, last.version), end };
}

/** Counts again only in the step in which the page ends. */
async function countUnsearched(
  { state, chain, now, cancelled }: SearchRun,
  results: readonly StepResult[],
  last: Match | undefined,
  order: PageRequest['order'],
): Promise<Unsearched> {
  let sum = NOTHING_UNSEARCHED;
  for (const { range, candidates, answers, unreadable } of results) {
    const part = partUpTo(range, last, order);
    if (isEmpty(part)) break;
    const isWhole = part.first === range.first && part.end === range.end;
    const isInPart = (version: number) => version >= part.first && version < part.end;
    const counts =
      isWhole || Object.values(unreadable).every((count) => count === 0)
        ? unreadable
        : await state.search.unreadable(candidates?.filter(isInPart) ?? part, {
            chain,
            now: now(),
            signal: cancelled,
          });
    const undecided = answers.flatMap((answer) => answer.undecided).filter(isInPart);
    sum = addUnsearched(sum, { ...counts, undecided: undecided.length });
  }
  return sum;
}

/** Any version can have any earlier event time, so every page examines the whole scope. */
async function selectByTime(run: SearchRun, page: PageRequest, fields: FieldNotes): Promise<Selection> {
  const merger = new AnswerMerger({ page });
  let unsearched = NOTHING_UNSEARCHED;
  await runSteps(run, {
    order: page.order,
    ask: () => ({ page, soughtFields: fields.sought() }),
    visit(result) {
      for (const answer of result.answers) for (const match of answer.matches) merger.addMatch(match);
      unsearched = addUnsearched(unsearched, unsearchedIn(result));
      fields.observe(result);
    },
  });
  const { matches } = merger.answer();
  return { matches, next: matches[page.limit - 1], unsearchedUpTo: () => Promise.resolve(unsearched) };
}
