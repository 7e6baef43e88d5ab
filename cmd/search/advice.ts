// What to run next: variants of the user's own search, as commands to paste.
import { type NodeNote, type Note, type SearchStatus } from '../../src/client/search/api.ts';
import { namedKinds } from '../../src/search/verify/scope.ts';
import { shellQuote } from '../../src/crypto/private-key.ts';
import { parseQuery } from '../../src/search/parse.ts';
import { advisedCommand } from '../cli/advised-command.ts';
import { wrap } from '../cli/text-width.ts';
import { COMPLETE_EXPORT } from '../client/print.ts';
import { visible } from '../client/print-events.ts';
import { options, queryOf, type Flags } from './flags.ts';

/** The part of a search's status that advice is made of. */
export interface Advised extends Pick<SearchStatus, 'hints' | 'completeQuery'> {
  readonly notes: readonly (Note | NodeNote)[];
}

/** Events per second of a complete scan, with a sieve and without. */
const RATE_MAX = 70_000;
const RATE_MIN = 15_000;

/** Another query must not move the cursor of a feed. */
const FEED = { cursor: undefined };
/** With any of these, an export may again lack a proof of completeness. */
const NARROWING = {
  since: undefined,
  until: undefined,
  limit: undefined,
  order: undefined,
  system: undefined,
  strict: undefined,
};

/** An indented command line with the same effect as `flags`. */
function commandLine(flags: Flags): string {
  // A node can suggest any query. The space keeps it from being read as a flag.
  const query = queryOf(flags).replace(/^-/, ' -');
  const words = query === '' ? [] : [shellQuote(query)];
  return advisedCommand(['search', ...words], options, { ...flags, query: undefined });
}

/** False if the same command with --quick would be refused. */
function canBeQuick(flags: Flags): boolean {
  if (flags.save !== undefined || flags['payloads-as-of'] !== undefined) return false;
  return !flags.strict && !flags.system && namedKinds(parseQuery(queryOf(flags))).length === 0;
}

/** What to print before a long scan. */
export function scanNotice({ notice, total }: Pick<SearchStatus, 'notice' | 'total'>, flags: Flags): string {
  const [unit, seconds] = total / RATE_MAX < 60 ? ['seconds', 1] : ['minutes', 60];
  const [least, most] = [RATE_MAX, RATE_MIN].map((rate) => Math.round(total / rate / seconds));
  const lines = [wrap(`${notice!} That takes about ${least} to ${most} ${unit}.`)];
  if (canBeQuick(flags))
    lines.push(
      'Much faster, but without a proof that no match is missing:',
      commandLine({ ...flags, quick: true }),
    );
  return lines.join('\n');
}

export function hintLines({ hints, completeQuery }: Advised, flags: Flags): readonly string[] {
  const lines = hints.map((hint) => wrap(visible(hint)));
  if (completeQuery === undefined) return lines;
  return [...lines, commandLine({ ...flags, ...NARROWING, query: [completeQuery], save: COMPLETE_EXPORT })];
}

export function noteLines({ notes }: Advised, flags: Flags): readonly string[] {
  const local = { ...flags, ...FEED };
  return notes.flatMap((note) => {
    const line = `Note: ${visible(note.message)}`;
    if ('time' in note) return [`${line}:`, commandLine({ ...local, time: 'log' })];
    return typeof note.query === 'string'
      ? [`${line}:`, commandLine({ ...local, query: [note.query] })]
      : line;
  });
}
