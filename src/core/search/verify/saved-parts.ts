// Chooses the proof of a saved search. It is complete only if a label query or a range has the same
// result; the planner and the evaluator are never part of a proof format.
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { type Difference } from '../label-form.ts';
import { isByEventTime } from '../time.ts';
import { END_OF_MATCHES, formatMatches, splitMatches } from '../../verify/queries/matches.ts';
import { type SavedPart } from '../../verify/live/run-query.ts';
import { evaluatePages } from './evaluate-pages.ts';
import { type Progress } from './progress.ts';
import { type ProofPages, type Source } from './source.ts';

/**
 * Yields the parts of a saved search. Yields nothing, and returns the difference, if the label
 * query disagrees with the search.
 */
export async function* savedParts(
  source: Source,
  progress: Progress,
): AsyncGenerator<SavedPart, Difference | undefined> {
  const { request } = progress;
  // A label file would call the chain of an object complete although its history has gaps.
  const hasGaps = source.checks.some(({ name }) => name === 'completeness');
  const mayBeComplete = !hasGaps && source.total <= request.budget && request.limit > 0;
  // The bounds of an equivalent proof are log times.
  if (mayBeComplete && source.equivalent && !isByEventTime(request)) {
    yield* equivalentParts(source.equivalent(), source, progress);
  } else if (mayBeComplete && source.candidate && request.limit === Infinity) {
    const difference = await firstDifference(source.candidate(), source, progress);
    if (difference) return difference;
    yield* comparedParts(source.candidate(), progress);
  } else {
    yield* inclusionParts(source, progress);
  }
  return undefined;
}

async function* equivalentParts(proof: ProofPages, source: Source, progress: Progress) {
  for await (const page of proof) {
    if (page.kind === 'label') progress.session.record.discardScan();
    for (const event of page.events) {
      progress.countPayload(event);
      if (event.version > source.pinned.signedSnapshot.snapshot.version) continue;
      progress.advance(event.version);
      progress.matches++;
    }
    yield page;
    progress.observer.report();
  }
  if (progress.matches < progress.request.limit) progress.finish();
  progress.saved = 'completeness';
}

/**
 * Runs the search beside the label query. Returns their first difference, or undefined if the label
 * query has exactly the matches and the events that may match but have lost their payloads: an
 * erasure must not prevent a complete export.
 */
async function firstDifference(
  proof: ProofPages,
  source: Source,
  progress: Progress,
): Promise<Difference | undefined> {
  const labelled = eventsOf(proof, source.pinned.signedSnapshot.snapshot.version);
  const { bounds, order } = progress.request;
  const sign = order === 'asc' ? 1 : -1;
  try {
    for await (const { hits, unknown } of evaluatePages(source, progress)) {
      const selected = [
        ...Array.from(hits, ({ event }) => ({ event, kind: 'match' as const })),
        ...unknown.map((event) => ({ event, kind: 'unknown' as const })),
      ].sort((a, b) => sign * (a.event.version - b.event.version));
      for (const one of selected) {
        const { done, value: event } = await labelled.next();
        if (done === true || sign * event.version > sign * one.event.version) return one;
        if (event.version !== one.event.version) return { event, kind: 'labelled' };
        if (one.kind === 'unknown' && (event.payload || event.time < (bounds.since ?? 0))) return one;
      }
    }
    progress.request.signal?.throwIfAborted();
    const { done, value: event } = await labelled.next();
    return done === true ? undefined : { event, kind: 'labelled' };
  } finally {
    await labelled.return();
  }
}

/**
 * Yields the proof's events up to version `last`. The proof can have a later snapshot than the
 * search.
 */
async function* eventsOf(proof: ProofPages, last: number): AsyncGenerator<VerifiedEvent, void> {
  for await (const { events } of proof) yield* events.filter(({ version }) => version <= last);
}

/**
 * Yields the pages of a label query that equals the search. The search has counted its events
 * already, but the log could withhold a payload only now.
 */
async function* comparedParts(proof: ProofPages, progress: Progress) {
  progress.session.record.discardScan();
  for await (const page of proof) {
    for (const event of page.events) if (event.status === 'withheld') progress.countPayload(event);
    yield page;
  }
  progress.saved = 'completeness';
}

export async function* inclusionParts(source: Source, progress: Progress): AsyncGenerator<SavedPart, void> {
  const { pinned } = source;
  const { hash } = progress.session.primitives;
  const size = pinned.signedSnapshot.snapshot.version + 1;
  const request = { query: progress.request.text, order: progress.request.order };
  const part = (response: object): SavedPart => ({
    kind: 'matches',
    request,
    pinned,
    inputs: [{ response }],
  });
  for await (const { hits, proofs } of evaluatePages(source, progress, 'save')) {
    const events = Array.from(hits, ({ event }) => event);
    for (const group of splitMatches(events)) yield part(formatMatches(hash, group, proofs(), size));
  }
  yield part(END_OF_MATCHES);
  progress.saved = 'inclusion';
}
