// Reads queries and times from the command line, so that a mistake is reported before connecting.
import { QedError, usage } from '../../src/core/base/errors.ts';
import { parseQuery, QueryError } from '../../src/core/search/parse.ts';
import { parseTime } from '../../src/core/search/time.ts';

/** Characters shown on each side of a mistake. A wrapped line would misplace the caret. */
const CONTEXT = 36;

export function readQuery(text: string): string {
  try {
    parseQuery(text);
    return text;
  } catch (cause) {
    if (!(cause instanceof QueryError)) throw cause;
    const start = Math.max(0, cause.position - CONTEXT);
    const excerpt = text.slice(start, start + 2 * CONTEXT).replaceAll(/\p{Control}/gu, ' ');
    const caret = `${' '.repeat(cause.position - start)}^`;
    const hint = cause.hintFor('cli').replaceAll(/\p{Control}/gu, ' ');
    throw usage(cause.message, { cause, hint: [excerpt, caret, hint].join('\n     ') });
  }
}

/** As `until`, a day means its last moment. */
export function readTime(text: string, flag: string, now: number, side: 'since' | 'until' = 'since'): Date {
  try {
    return new Date(parseTime(text, side, now));
  } catch (cause) {
    if (!(cause instanceof QedError)) throw cause;
    throw usage(`${flag}: not a time: ${text}`, { cause, hint: cause.hint });
  }
}
