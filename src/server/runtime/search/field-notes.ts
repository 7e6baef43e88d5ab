// The notes of a search on the node, above all for a field that no event has.
import { withTimeout } from '../../../core/base/clock.ts';
import { QedError } from '../../../core/base/errors.ts';
import { type Note } from '../../../core/search/notes/note.ts';
import {
  lookalikeNotes,
  numberNotes,
  otherSpellings,
  queryNotes,
  type Equality,
} from '../../../core/search/notes/query-notes.ts';
import { parseQuery, termsOf, type Query } from '../../../core/search/parse.ts';
import { FIELD_NAMES_MAX, NOTES_MAX, type NodeNote } from '../../../core/search/wire.ts';
import { topValues } from '../../storage/columns/counts.ts';
import { AnswerMerger } from '../../storage/columns/merge.ts';
import { runSteps, type SearchRun, type StepResult } from './run.ts';

/** How long a search for a note may delay a response. */
const SURVEY_MS = 250;
/** A delay that nobody notices. */
const UNNOTICED_MS = 25;
/**
 * Reading so few versions again is little work, so a short limit would only make their notes depend
 * on how busy the node is. This one is for huge events and a stalled archive.
 */
const SMALL_SCOPE = { versions: 4_096, ms: 2_500 };

/** Tracks which fields of a query the events of its scope have. */
export class FieldNotes {
  readonly #run: SearchRun;
  readonly #fields: readonly string[];
  readonly #found = new Set<string>();
  readonly #startedAt = performance.now();
  #isNarrowed = false;

  constructor(run: SearchRun) {
    this.#run = run;
    this.#fields = [
      ...new Set(termsOf(run.question.query).flatMap((term) => ('field' in term ? term.field : []))),
    ];
  }

  /** The fields that no event has had so far. */
  sought(): string[] {
    return this.#fields.filter((field) => !this.#found.has(field));
  }

  observe({ answers, isNarrowed }: StepResult): void {
    for (const { foundFields } of answers) for (const field of foundFields) this.#found.add(field);
    this.#isNarrowed ||= isNarrowed;
  }

  /** `isFinished` is true if the observed steps have covered the whole scope. */
  async notes(hasMatches: boolean, isFinished: boolean): Promise<NodeNote[]> {
    const names = new AnswerMerger({});
    const isSurveyed = this.sought().length === 0 || (await this.#survey(names));
    const listed = topValues(names.answer().fields, FIELD_NAMES_MAX).map(({ value }) => value);
    // In a scope without events, every field would look like a mistake.
    const hasFields = this.#found.size + listed.length > 0;
    const known = {
      names: [...this.#found, ...listed],
      isComplete: isSurveyed || (isFinished && !this.#isNarrowed),
      hasMatches: hasMatches || !isFinished,
    };
    const spellings = await this.#findSpellings(hasMatches);
    const { question, schedule, cancelled } = this.#run;
    const { query, range } = question;
    const where = (range.bounds.since ?? range.bounds.until) === undefined ? '' : 'in this time range, ';

    function compose(): Note[] {
      const onEvents = [...(hasFields ? queryNotes(query, known) : []), ...numberNotes(query, spellings)];
      return [
        ...lookalikeNotes(query),
        ...onEvents.map((note) => ({ ...note, message: where + note.message })),
      ];
    }
    // The cost depends on the query, so its sender is charged.
    const notes = await schedule(compose, { signal: cancelled });
    return notes
      .slice(0, NOTES_MAX)
      .map((note) => ({ kind: note.kind, message: note.message, query: note.query ?? null }));
  }

  /** Looks for the missing fields, and collects names to suggest. False if it was cut short. */
  #survey(names: AnswerMerger): Promise<boolean> {
    const question = { ...this.#run.question, query: parseQuery(''), listsFields: true };
    return this.#briefly(SURVEY_MS, (deadline) =>
      runSteps(
        { ...this.#run, question, deadline },
        {
          order: 'desc',
          ask: () => ({ soughtFields: this.sought() }),
          visit: (result) => {
            this.observe(result);
            for (const { fields } of result.answers) names.fields.merge(fields);
          },
          isDone: () => this.sought().length === 0,
        },
      ),
    );
  }

  /** Looks for events that have a number of the query in another spelling. */
  async #findSpellings(hasMatches: boolean): Promise<readonly Equality[]> {
    const spellings = otherSpellings(this.#run.question.query);
    if (spellings.length === 0) return [];
    // Usually there is none, which takes a pass over the whole scope to show. That must not slow
    // down a search such as status=200, which fills its page at once.
    const searchMs = performance.now() - this.#startedAt;
    const passMs = hasMatches ? Math.min(Math.max(searchMs / 2, UNNOTICED_MS), SURVEY_MS) : SURVEY_MS;
    const hasAny = await this.#briefly(passMs, (deadline) =>
      this.#hasMatch({ type: 'or', operands: spellings }, deadline),
    );
    if (!hasAny) return [];
    const found: Equality[] = [];
    await this.#briefly(SURVEY_MS, async (deadline) => {
      for (const spelling of spellings) if (await this.#hasMatch(spelling, deadline)) found.push(spelling);
    });
    return found;
  }

  async #hasMatch(query: Query, deadline: AbortSignal): Promise<boolean> {
    let hasMatch = false;
    await runSteps(
      { ...this.#run, question: { ...this.#run.question, query }, deadline },
      {
        order: 'desc',
        ask: () => ({}),
        visit: ({ answers }) => {
          hasMatch ||= answers.some(({ count }) => count > 0);
        },
        isDone: () => hasMatch,
      },
    );
    return hasMatch;
  }

  /** Runs a search that only a note needs. False if it was cut short, or returns false. */
  #briefly(
    ms: number,
    search: (deadline: AbortSignal) => Promise<boolean> | Promise<void>,
  ): Promise<boolean> {
    const { first, end } = this.#run.question.scope;
    const limitMs = end - first <= SMALL_SCOPE.versions ? SMALL_SCOPE.ms : ms;
    return withTimeout(limitMs, this.#run.deadline, async (deadline) => {
      try {
        return (await search(deadline)) ?? true;
      } catch (error) {
        // The result stands without a note, even if other events of the scope are unavailable.
        if (deadline.aborted || (error instanceof QedError && error.kind === 'unavailable')) return false;
        throw error;
      }
    });
  }
}
