// The notes of a search on the node, above all for a field that no event has.
import { withTimeout } from '../../base/clock.ts';
import { QedError } from '../../base/errors.ts';
import { queryNotes } from '../../search/notes/query-notes.ts';
import { parseQuery, termsOf } from '../../search/parse.ts';
import { FIELD_NAMES_MAX, NOTES_MAX, type NodeNote } from '../../search/wire.ts';
import { topValues } from '../../storage/columns/counts.ts';
import { AnswerMerger } from '../../storage/columns/merge.ts';
import { runSteps, type SearchRun, type StepResult } from './run.ts';

/** How long a note may delay a response. */
const SURVEY_MS = 250;

/** Tracks which fields of a query the events of its scope have. */
export class FieldNotes {
  readonly #run: SearchRun;
  readonly #fields: readonly string[];
  readonly #found = new Set<string>();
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
    if (this.#found.size + listed.length === 0) return [];
    const known = {
      names: [...this.#found, ...listed],
      isComplete: isSurveyed || (isFinished && !this.#isNarrowed),
      hasMatches: hasMatches || !isFinished,
    };
    // The cost depends on the query, so its sender is charged.
    const { question, schedule, cancelled } = this.#run;
    const notes = await schedule(() => queryNotes(question.query, known), { signal: cancelled });
    const { since, until } = question.range.bounds;
    const where = (since ?? until) === undefined ? '' : 'in this time range, ';
    return notes
      .slice(0, NOTES_MAX)
      .map(({ kind, message, query = null }) => ({ kind, message: where + message, query }));
  }

  /** Looks for the missing fields, and collects names to suggest. False if it was cut short. */
  #survey(names: AnswerMerger): Promise<boolean> {
    const question = { ...this.#run.question, query: parseQuery(''), listsFields: true };
    return withTimeout(SURVEY_MS, this.#run.deadline, async (deadline) => {
      try {
        await runSteps(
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
        );
        return true;
      } catch (error) {
        // The result stands without a note, even if other events of the scope are unavailable.
        if (deadline.aborted || (error instanceof QedError && error.kind === 'unavailable')) return false;
        throw error;
      }
    });
  }
}
