// One run of a complete search: it pins a snapshot, reads a proven superset of the matches, and
// evaluates it. Start here to read how a search is verified.
import { hasCode, QedError } from '../../base/errors.ts';
import { UNCONFIRMED_KEY } from '../../verify/checks.ts';
import { EmptyLogError, latest, QuietLogError } from '../../verify/live/accept-snapshot.ts';
import { type SavedPart } from '../../verify/live/run-query.ts';
import { type Histogram } from '../folds.ts';
import { type Difference } from '../label-form.ts';
import { openSource } from './chain-source.ts';
import { evaluatePages } from './evaluate-pages.ts';
import { countMatches, fillHistogram, forEachHit } from './folds.ts';
import { matchOf, type Match } from './match.ts';
import { Progress, type SearchObserver, type SearchResult } from './progress.ts';
import { inclusionParts, savedParts } from './saved-parts.ts';
import { type Hit, type SearchRequest, type SearchSession, type Source } from './source.ts';
import { withRecord } from '../../verify/live/recorded-session.ts';

/**
 * A run of a search. Call one method, once; only `poll` may be repeated. An error is thrown, and
 * also shows in the verdict. An aborted signal ends a run without an error, except while it is
 * saved.
 */
export class SearchRun {
  readonly #progress: Progress;

  constructor(
    session: Omit<SearchSession, 'record' | 'holds'>,
    request: SearchRequest,
    observer: SearchObserver,
  ) {
    this.#progress = new Progress(withRecord(session), request, observer);
  }

  get result(): SearchResult {
    return this.#progress;
  }

  async *matches(): AsyncGenerator<Match, void> {
    try {
      yield* this.#matchesOf(await this.#open(true), this.#progress.request);
    } catch (error) {
      this.end(error);
    }
  }

  count(): Promise<void> {
    return this.#fold(countMatches);
  }

  forEachHit(visit: (hit: Hit) => void): Promise<void> {
    return this.#fold((source, progress) => forEachHit(source, progress, visit));
  }

  fillHistogram(histogram: Histogram, bucketsMax: number): Promise<void> {
    return this.#fold((source, progress) => fillHistogram(source, progress, histogram, bucketsMax));
  }

  /**
   * Yields the parts of a saved proof. If the label query that was tried has another result than
   * the search, it yields nothing and returns the difference: save a new run with `saveMatches`.
   */
  save(): AsyncGenerator<SavedPart, Difference | undefined> {
    return this.#save(savedParts);
  }

  /** Yields the parts of a saved proof that shows only that the matches are in the log. */
  saveMatches(): AsyncGenerator<SavedPart, void> {
    return this.#save(inclusionParts);
  }

  /** Makes the first `poll` begin with the next event that is logged. */
  async skipToEnd(): Promise<void> {
    try {
      this.#progress.from = (await latest(this.#progress.session)).signedSnapshot.snapshot.version + 1;
    } catch (error) {
      // A later start would skip the event that ends the quiet. Each poll checks the age again.
      if (error instanceof QuietLogError) this.#progress.from = error.size;
      else if (!hasCode(error, 'log-empty')) throw error;
    }
  }

  /**
   * Yields the matches after those searched, up to the latest snapshot. `shown` selects their
   * `searchTime`. The caller either polls again after an error, or passes it to `end`.
   */
  async *poll(shown: SearchRequest): AsyncGenerator<Match, void> {
    const { request, searched } = this.#progress;
    const source = await this.#open(true, {
      ...request,
      bounds: { ...request.bounds, from: searched.to + 1 },
    });
    // Without a confirmed tenant key, nothing counts as searched.
    if (!source.checks.includes(UNCONFIRMED_KEY)) yield* this.#matchesOf(source, shown);
  }

  /** Records and rethrows the error, unless an empty log or cancellation has caused it. */
  end(error: unknown): void {
    const progress = this.#progress;
    if (error instanceof EmptyLogError && !progress.source) {
      progress.finishEmptyLog();
      return;
    }
    const isFinding = error instanceof QedError && error.kind === 'verification';
    if (progress.request.signal?.aborted && !isFinding) return;
    progress.fail(error);
    throw error;
  }

  async #open(wantsEvents: boolean, request = this.#progress.request): Promise<Source> {
    const source = await openSource(this.#progress.session, request, wantsEvents);
    this.#progress.begin(source);
    return source;
  }

  async *#matchesOf(source: Source, shown: SearchRequest): AsyncGenerator<Match, void> {
    for await (const { hits } of evaluatePages(source, this.#progress))
      for (const hit of hits) yield matchOf(this.#progress.session, hit, shown);
  }

  async #fold(work: (source: Source, progress: Progress) => Promise<void>): Promise<void> {
    try {
      await work(await this.#open(false), this.#progress);
    } catch (error) {
      this.end(error);
    }
  }

  /** Yields the parts of a file. Cancellation throws here, because it leaves the file unusable. */
  async *#save<Result>(
    parts: (source: Source, progress: Progress) => AsyncGenerator<SavedPart, Result>,
  ): AsyncGenerator<SavedPart, Result> {
    try {
      return yield* parts(await this.#open(false), this.#progress);
    } catch (error) {
      this.#progress.fail(error);
      throw error;
    }
  }
}
