// Accumulates an answer, from single matches or from other answers, in any order.
import { Histogram, type TimeCounts } from '../../../core/search/folds.ts';
import { Counter, COUNTER_BYTES_MAX } from './counts.ts';
import { type Answer, type Match, type PageRequest, type Question } from './question.ts';

const FIELD_NAME_BYTES_MAX = 4 * 2 ** 20;

/** Negative if `a` comes first in the page. */
function compareMatches({ sort, order }: PageRequest, a: Match, b: Match): number {
  const ascending = (sort === 'time' && a.time - b.time) || a.version - b.version;
  return order === 'asc' ? ascending : -ascending;
}

/** Merges answers. The public members are those of `Answer`, for the caller to add to. */
export class AnswerMerger {
  count = 0;
  readonly by: readonly { readonly field: string; readonly values: Counter; missing: number }[];
  readonly fields = new Counter(FIELD_NAME_BYTES_MAX);
  readonly foundFields = new Set<string>();
  readonly undecided: number[] = [];
  readonly #page: PageRequest | undefined;
  readonly #histogram: Histogram;
  #earliest = Infinity;
  #latest = -Infinity;
  #matches: Match[] = [];
  /** The end of a full page. No match that follows it can be in the answer. */
  #lastMatch: Match | undefined;

  constructor({ page, by = [], buckets = 0 }: Pick<Question, 'page' | 'by' | 'buckets'>) {
    this.#page = page;
    this.#histogram = new Histogram(buckets);
    this.by = by.map((field) => ({ field, values: new Counter(COUNTER_BYTES_MAX / by.length), missing: 0 }));
  }

  add(answer: Answer): void {
    this.count += answer.count;
    for (const match of answer.matches) this.addMatch(match);
    for (const [time, count] of answer.times) this.addTime(time, count);
    for (const [i, counts] of answer.by.entries()) {
      this.by[i]!.values.merge(counts);
      this.by[i]!.missing += counts.missing;
    }
    this.fields.merge(answer.fields);
    for (const field of answer.foundFields) this.foundFields.add(field);
    for (const version of answer.undecided) this.undecided.push(version);
  }

  /** True if the page is known to be full before such a match. */
  followsPage(match: Match): boolean {
    return this.#lastMatch !== undefined && compareMatches(this.#page!, match, this.#lastMatch) > 0;
  }

  addMatch(match: Match): void {
    const page = this.#page!;
    if (this.followsPage(match) || (page.after && compareMatches(page, match, page.after) <= 0)) return;
    // Sorting only once for each further page of matches keeps the cost per match low.
    if (this.#matches.push(match) % page.limit === 0) this.#trimPage();
  }

  addTime(time: number, count = 1): void {
    this.#earliest = Math.min(this.#earliest, time);
    this.#latest = Math.max(this.#latest, time);
    this.#histogram.add(time, count);
  }

  histogram(): TimeCounts {
    return this.#histogram.result();
  }

  /** Valid until the next change. */
  answer(): Answer {
    this.#trimPage();
    return {
      matches: this.#matches,
      count: this.count,
      by: this.by.map(({ values, missing }) => ({ ...values.result(), missing })),
      times: timesOf(this.histogram(), this.#earliest, this.#latest),
      fields: this.fields.result(),
      foundFields: [...this.foundFields],
      undecided: this.undecided,
    };
  }

  #trimPage(): void {
    const page = this.#page;
    if (!page) return;
    this.#matches = this.#matches.toSorted((a, b) => compareMatches(page, a, b)).slice(0, page.limit);
    this.#lastMatch = this.#matches[page.limit - 1];
  }
}

/**
 * A histogram chooses its width from its earliest and latest time. Given the exact ones, a merged
 * histogram is at least as wide as each part, so every bucket of a part falls into one of its own.
 */
export function timesOf({ buckets }: TimeCounts, earliest: number, latest: number): Answer['times'] {
  if (buckets.length === 0) return [];
  return [[latest, 0], ...buckets.map(({ start, count }) => [Math.max(earliest, start), count] as const)];
}
