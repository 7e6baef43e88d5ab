// A refused query, and its remedy in the words of the interface in which it was typed.
import { QedError } from '../base/errors.ts';

export type QueryInterface = 'cli' | 'http' | 'explorer' | 'sdk';

/** Options that other query languages write inside a query, but qed takes beside it. */
export type QueryOption = 'since' | 'until' | 'count' | 'countBy' | 'limit';

/** A valid query, and the options with which it asks what the refused one probably meant. */
export interface Correction {
  readonly query: string;
  readonly options: readonly (readonly [option: QueryOption, value: string])[];
}

/**
 * Explains the rule that the query broke. `spell` writes an option in the form of the user's
 * interface.
 */
export type Advice = string | ((spell: (option: QueryOption, value?: string) => string) => string);

/** How each interface writes each option. `%` stands for the value. */
const SPELLINGS: Readonly<Record<QueryInterface, Readonly<Record<QueryOption, string>>>> = {
  cli: { since: '--since %', until: '--until %', count: '--count', countBy: '--count-by %', limit: '-n %' },
  http: {
    since: 'since=%',
    until: 'until=%',
    count: '/search/stats',
    countBy: '/search/stats?by=%',
    limit: 'limit=%',
  },
  sdk: {
    since: "since: '%'",
    until: "until: '%'",
    count: 'count()',
    countBy: "countBy('%')",
    limit: 'limit: %',
  },
  explorer: {
    since: 'the time range starting at %',
    until: 'the time range ending at %',
    count: 'the count above the results',
    countBy: 'the top values of % in the field list',
    limit: 'the first % rows',
  },
};

export class QueryError extends QedError {
  /** The position of the error in the query, from 0. The message counts from 1. */
  override readonly position: number;
  /** The corrected query, if it needs no options and so can simply replace the refused one. */
  readonly corrected: string | undefined;
  readonly #reason: string;
  readonly #advice: Advice;
  readonly #correction: Correction | undefined;

  constructor(position: number, reason: string, advice: Advice, correction?: Correction) {
    super('option-malformed', `invalid query at position ${position + 1}: ${reason}`, {
      hint: hintOf('sdk', advice, correction),
    });
    this.position = position;
    this.corrected = correction?.options.length === 0 ? correction.query : undefined;
    this.#reason = reason;
    this.#advice = advice;
    this.#correction = correction;
  }

  withCorrection(correction: Correction | undefined): QueryError {
    return new QueryError(this.position, this.#reason, this.#advice, correction);
  }

  /**
   * The hint for an interface: the advice, then the corrected query. The hint quotes the user's
   * query, so it must not be logged.
   */
  hintFor(where: QueryInterface): string {
    return hintOf(where, this.#advice, this.#correction);
  }
}

function hintOf(where: QueryInterface, advice: Advice, correction: Correction | undefined): string {
  const spell = (option: QueryOption, value = '') => SPELLINGS[where][option].replace('%', () => value);
  const rule = typeof advice === 'string' ? advice : advice(spell);
  if (!correction) return rule;
  const options = correction.options.map(([option, value]) => spell(option, value));
  if (where === 'cli')
    return [`${rule} Try: '${correction.query.replaceAll("'", String.raw`'\''`)}'`, ...options].join(' ');
  return `${rule} ${options.length > 0 ? `Use ${options.join(' and ')}, with the query` : 'Try'}: ${correction.query}`;
}
