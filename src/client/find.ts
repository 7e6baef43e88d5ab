// Label queries, with a proof that the result is complete.
import { QedError } from '../base/errors.ts';
import { countPayloads } from '../protocol/proofs/payloads.ts';
import { conclude, requireComplete, type Check, type ClientVerdict } from '../verify/checks.ts';
import { asLogged, countsCheck, PayloadTally, type LoggedEvent } from '../verify/logged-event.ts';
import { queryPages, wantsPayloads, type QueryOptions, type QueryPage } from './query-pages.ts';
import { type LabelQuery } from '../verify/queries/label-run.ts';
import { saveProof } from './save.ts';
import { type Session } from './session.ts';

export interface FindOptions extends QueryOptions {
  /** Retains the proofs in memory for `save`, and disables `byField`. Default: false. */
  readonly keepProof?: boolean | undefined;
  /**
   * Stops after this many responses, which bounds a scan for rare matches. The result is then
   * incomplete (see `allowIncomplete`), and `proven` covers the events so far. Default: unlimited.
   */
  readonly maxPages?: number | undefined;
}

export interface Found extends AsyncIterable<LoggedEvent> {
  /**
   * The version range for which the events yielded so far are proven complete. Undefined before the
   * first event, and if that range is empty.
   */
  readonly proven: Proven | undefined;
  /**
   * The number of matches in the interval, regardless of the limit. For one label it is known from
   * the first event on; for several, only after a full scan.
   */
  readonly count: number | undefined;
  /** Incomplete until the iteration has finished, and if a payload is withheld. */
  readonly verdict: ClientVerdict;
  /** The text of a saved proof for `verifyFile`. Requires `keepProof` and a finished iteration. */
  readonly save: () => Promise<string>;
}

export interface Proven {
  readonly from: number;
  readonly to: number;
  readonly events: number;
  readonly verified: boolean;
}

interface Progress {
  proven?: Proven | undefined;
  count?: number | undefined;
  checks?: readonly Check[];
  save?: () => Promise<string>;
}

/** Lazy: sends no request until iteration starts. */
export function find(session: Session, labels: LabelQuery, options: FindOptions = {}): Found {
  let progress: Progress = {};
  return {
    [Symbol.asyncIterator]: () => search(session, labels, options, (progress = {})),
    get proven() {
      return progress.proven;
    },
    get count() {
      return progress.count;
    },
    get verdict() {
      return verdictOf(session, options, progress);
    },
    save: () =>
      progress.save?.() ??
      Promise.reject(new QedError('bad-request', 'a proof requires keepProof and a finished iteration')),
  };
}

function verdictOf(session: Session, options: FindOptions, { checks = [] }: Progress): ClientVerdict {
  return (
    wantsPayloads(options)
      ? conclude(session, ['label', 'payloads'], checks)
      : conclude(session, ['label'], checks, ['payloads'])
  ).verdict;
}

const STOPPED: Check = { name: 'label', status: 'incomplete', message: 'the scan stopped at maxPages' };

async function* search(
  session: Session,
  labels: LabelQuery,
  options: FindOptions,
  progress: Progress,
): AsyncGenerator<LoggedEvent, void> {
  const tally = new PayloadTally();
  const pages: QueryPage[] = [];
  const isTrusted = session.trust !== undefined;
  let events = 0;
  let pagesLeft = options.maxPages ?? Infinity;
  let isComplete = true;
  function report({ run }: QueryPage, reached?: number): void {
    const { from, to } = run.span(reached);
    progress.proven =
      from > to
        ? undefined
        : { from, to, events, verified: isTrusted && isComplete && tally.counts.withheld === 0 };
    progress.count = run.count;
  }
  if (options.keepProof === true && options.byField === true)
    throw new QedError('bad-request', 'a query by field cannot be saved');
  const byField = options.keepProof === true ? false : options.byField;
  for await (const page of queryPages(session, labels, { ...options, byField })) {
    if (options.keepProof === true) pages.push(page);
    const statement = page.run.check();
    // Before the events, because the caller may act on them, or leave the loop early.
    requireComplete(session, [statement, countsCheck(countPayloads(page.events))]);
    isComplete = statement.status === 'verified';
    for (const one of page.events) {
      const event = asLogged(one, isTrusted);
      tally.add(event);
      events++;
      report(page, event.version);
      yield event;
    }
    if (page.run.next && --pagesLeft <= 0) {
      requireComplete(session, [STOPPED]);
      return;
    }
    if (page.run.next) continue;
    report(page);
    progress.checks = [
      ...page.pinned.checks,
      page.run.check(),
      ...(wantsPayloads(options) ? [tally.check()] : []),
    ];
  }
  requireComplete(session, verdictOf(session, options, progress).checks);
  if (options.keepProof === true) progress.save = () => saveProof(session, pages);
}
