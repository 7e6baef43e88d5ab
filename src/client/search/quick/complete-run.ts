// Answers a quick search with a complete one, where the node cannot.
import { type Timed } from '../../../search/time-order.ts';
import { isCharted } from '../../../search/time.ts';
import { type Session } from '../../session.ts';
import { type Match, type QuickStatus, type Statistics } from '../api.ts';
import { forEachHit, timeOfHit } from '../folds.ts';
import { Progress } from '../progress.ts';
import { fold, sortMatches, streamMatches } from '../search.ts';
import { follows, formatCursor, remainingVersions } from './cursor.ts';
import { type QuickRequest, type Run } from './run.ts';
import { StatsCounter } from './stats-counter.ts';
import { type StatsOptions } from '../../../search/wire.ts';

export class CompleteRun implements Run {
  readonly #request: QuickRequest;
  readonly #progress: Progress;
  /** Why the node was not used. */
  readonly #reason: string;
  #matches = 0;
  #last: Timed | undefined;

  constructor(session: Session, request: QuickRequest, reason: string) {
    const { bounds, cursor, sort, limit, report } = request;
    this.#request = request;
    this.#reason = reason;
    this.#progress = new Progress(session, {
      ...request,
      bounds: { ...bounds, ...(cursor && remainingVersions(request, cursor.at, cursor)) },
      limit: sort === 'time' ? Infinity : limit,
      onProgress: report && (() => report(this.status)),
    });
  }

  async *matches(): AsyncGenerator<Match, void> {
    const { sort, limit, cursor } = this.#request;
    const isNew = (match: Match) => follows(match, cursor?.last, this.#request);
    const matches =
      sort === 'time' ? sortMatches(this.#progress, limit, isNew) : streamMatches(this.#progress);
    for await (const match of matches) {
      this.#matches++;
      this.#last = match;
      yield match;
    }
  }

  async stats(options: StatsOptions): Promise<Statistics> {
    const request = this.#request;
    const counter = new StatsCounter(options);
    const { matches } = await fold(this.#progress, (source, progress) =>
      forEachHit(source, progress, (hit) =>
        counter.add(hit.searched, () =>
          isCharted(request.time, hit.event.status) ? timeOfHit(hit, request) : undefined,
        ),
      ),
    );
    request.signal?.throwIfAborted();
    this.#matches = matches;
    const stats = counter.result();
    for (const [field, { missing }] of Object.entries(stats.by))
      this.#progress.noteCount(field, { missing, unreadable: 0 });
    return stats;
  }

  get status(): QuickStatus {
    const { status, unsearched, snapshotVersion } = this.#progress;
    const { verified, verdict, strategy, searched, summary, rules, notice, read, total } = status;
    const { sort, limit, now, cursor } = this.#request;
    const [at, last] = [cursor?.at ?? snapshotVersion, this.#last];
    const hasMore = this.#matches === limit && (sort === 'time' || status.next !== undefined);
    return {
      verified,
      verdict,
      strategy,
      matches: this.#matches,
      cursor: last && hasMore ? formatCursor({ at, now, last, next: undefined }) : undefined,
      searched: sort === 'time' ? { ...searched, from: searched.to + 1 } : searched,
      snapshotVersion: at,
      isSameLanguage: true,
      unsearched: { ...unsearched },
      headline: status.headline,
      caveats: status.caveats,
      summary,
      rules,
      notes: status.notes.map(({ kind, message, query = null }) => ({ kind, message, query })),
      hints: [`This was a complete search, because ${this.#reason}.`, ...status.hints],
      scan: { notice, read, total },
    };
  }
}
