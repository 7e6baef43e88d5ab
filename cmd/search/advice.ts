// What to run next: variants of the user's own search, as commands to paste.
import { type NodeNote, type Note, type SearchStatus } from '../../src/client/search/api.ts';
import { namedKinds } from '../../src/core/search/verify/scope.ts';
import { shellQuote } from '../../src/core/crypto/private-key.ts';
import { parseQuery } from '../../src/core/search/parse.ts';
import { advisedCommand } from '../cli/advised-command.ts';
import { wrap } from '../cli/text-width.ts';
import { COMPLETE_EXPORT } from '../client/print.ts';
import { visible } from '../client/print-events.ts';
import { options, queryOf, type Flags } from './flags.ts';

/** The part of a search's status that advice is made of. */
export interface Advised extends Pick<SearchStatus, 'hints' | 'completeQuery'> {
  readonly notes: readonly (Note | NodeNote)[];
}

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
export function scanNotice(notice: string, flags: Flags): string {
  const lines = [wrap(notice)];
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
