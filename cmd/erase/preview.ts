// Shows what an erasure would remove, asks for confirmation, and shows the progress.
import { describeListedActors } from '../../src/client/erasure/listed-actors.ts';
import { type Match } from '../../src/core/search/verify/match.ts';
import { BY_INDEX, type IndexReliance } from '../../src/core/verify/index-reliance.ts';
import { usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { counted, eventLine, visible } from '../client/print-events.ts';
import { type ErasurePreview, type ErasureProgress } from '../../src/client/erasure/api.ts';
import { type DecidedByText, type NearMisses, type Listed } from '../../src/client/erasure/near-misses.ts';
import { describeMentions, type TenantMentions } from '../../src/client/erasure/tenant-mentions.ts';
import { LONG_SCAN_EVENTS } from '../../src/client/search/status.ts';

const SAMPLE_CHARS_MAX = 400;
const ACTORS_MAX = 20;

export function describePlan({
  status,
  matches,
  alreadyErased,
  erasable,
  versions,
  blocked,
  samples,
  actors,
  indexedFields,
  nearMisses,
}: ErasurePreview): string {
  const lines = [
    ...(status.strategy === 'node'
      ? [
          `Found ${counted(matches, 'event')} by a quick search. Each is authentic and matches, but the list is the node's word: others may be missing.`,
          ...status.caveats.map((caveat) => `Note: ${caveat}.`),
        ]
      : [`Found ${status.summary}.`, ...describeReliance(status.verdict)]),
    'Words match only whole identifiers, and name:text only whole values, as in qed search --strict.',
    ...status.hints,
    ...(alreadyErased > 0 ? [`Already erased: ${counted(alreadyErased, 'payload')}.`] : []),
    ...Array.from(blocked, ([cause, count]) => `Cannot erase ${counted(count, 'payload')}: ${cause}.`),
  ];
  if (erasable > 0)
    lines.push(
      `To erase: ${counted(erasable, 'payload')} in ${counted(versions.size, 'tenant')}, such as:`,
      ...samples.map(sampleLine),
      ...describeActors(actors),
    );
  if (indexedFields.size > 0)
    lines.push(
      `Indexed fields that remain searchable by exact value: ${visible([...indexedFields].sort().join(', '))}.`,
      'Index only opaque identifiers, not personal data.',
    );
  const listedActors = describeListedActors(indexedFields);
  if (listedActors !== undefined) lines.push(listedActors);
  return [...lines, ...describeNearMisses(nearMisses)].join('\n');
}

function describeReliance({ reliesOnIndex }: IndexReliance): readonly string[] {
  if (reliesOnIndex !== 'completeness') return [];
  return [
    `The list is complete ${BY_INDEX}. With an API key for all tenants, --no-quick scans the log instead.`,
  ];
}

export function describeTenantMentions(mentions: TenantMentions | undefined): readonly string[] {
  if (!mentions) return [];
  const { title, details } = describeMentions(mentions);
  return [`${title}${details.length > 0 ? ':' : '.'}`, ...details.map((line) => `  ${visible(line)}`)];
}

function describeActors({ values, overflow, missing }: ErasurePreview['actors']): readonly string[] {
  if (values.length === 0) return [];
  const others = values.slice(ACTORS_MAX).reduce((sum, { count }) => sum + count, overflow);
  return [
    values.length === 1 ? 'By actor:' : 'By actor (this erases what each of them did):',
    ...values
      .slice(0, ACTORS_MAX)
      .map(
        ({ value, count }) => `  ${visible(value).slice(0, SAMPLE_CHARS_MAX)} (${counted(count, 'event')})`,
      ),
    ...(others > 0 ? [`  and ${counted(others, 'event')} of other actors`] : []),
    ...(missing > 0 ? [`  and ${counted(missing, 'event')} without an actor`] : []),
  ];
}

const sampleLine = (match: Match) => `  ${eventLine(match).slice(0, SAMPLE_CHARS_MAX)}`;

export function describeNearMisses(nearMisses: NearMisses): readonly string[] {
  const { spared, byText, identifiers, notes } = nearMisses;
  return [
    ...describeSpared(spared),
    ...byText.flatMap(describeDecidedByText),
    ...describeElsewhere(nearMisses),
    ...describeIdentifiers(identifiers),
    ...notes.flatMap(({ message, query = '' }) => [`Note: ${visible(message)}:`, `  ${visible(query)}`]),
  ];
}

function listVersions({ count, versions }: Listed): string {
  return `${count === 1 ? 'version' : 'versions'} ${versions.join(',')}${count > versions.length ? ',…' : ''}`;
}

function describeSpared(spared: Listed): readonly string[] {
  if (spared.count === 0) return [];
  return [
    `Not erased: ${counted(spared.count, 'event')} that qed search finds by a part of an identifier or value (${listVersions(spared)}), such as:`,
    ...spared.samples.map(sampleLine),
    'To erase them too, add their whole values to the query, or use *word* or name:*text*.',
  ];
}

function describeDecidedByText(found: DecidedByText): readonly string[] {
  const { kind, isSelected, count, samples, query } = found;
  const place = kind === 'literal' ? 'as text, not as a field' : 'only in the text of a message';
  return [
    `${isSelected ? 'Selected' : 'Not erased'}: ${counted(count, 'event')} with a term of the query ${place} (${listVersions(found)}), such as:`,
    ...samples.map(sampleLine),
    `This query ${isSelected ? 'does not select' : 'selects'} them: ${visible(query)}`,
  ];
}

function describeElsewhere({ elsewhere, spared }: NearMisses): readonly string[] {
  if (!elsewhere) return [];
  const { count, samples, query, isComplete } = elsewhere;
  const caveat = isComplete
    ? []
    : ['Not checked: whether other events contain the values of the query. Search for them without fields.'];
  if (count === 0) return caveat;
  return [
    `Not erased: ${counted(count, 'event')} with a value of the query in another spelling or place (${listVersions(elsewhere)}).`,
    ...samples
      .filter(({ version }) => !spared.samples.some((one) => one.version === version))
      .map(sampleLine),
    `To erase them too, use the query: ${visible(query)}`,
    ...caveat,
  ];
}

function describeIdentifiers({ values, overflow, isComplete }: NearMisses['identifiers']): readonly string[] {
  const caveat = isComplete
    ? []
    : [
        `Not checked: whether ${values.length > 0 ? 'more' : 'any'} events have a word of the query inside a longer identifier. To see them, search for *word*.`,
      ];
  if (values.length === 0) return caveat;
  const atLeast = isComplete ? '' : 'at least ';
  return [
    'Not erased: longer identifiers that contain a word of the query. Add them to it, or use *word*.',
    ...values.map(({ value, count }) => `  ${visible(value)} (${atLeast}${counted(count, 'event')})`),
    ...(overflow > 0 ? [`  and ${atLeast}${counted(overflow, 'occurrence')} of others`] : []),
    ...caveat,
  ];
}

/** Returns a callback that shows progress. With `suggestsQuick`, a long scan is announced once. */
export function showProgress(
  context: Pick<ProcessContext, 'err' | 'progress'>,
  suggestsQuick: boolean,
): (progress: ErasureProgress) => void {
  let isScanAnnounced = false;
  const showPurge = purgeDisplay(context);
  return (progress) => {
    const { phase, done, total } = progress;
    if (phase === 'purging') {
      showPurge(progress);
    } else if (phase === 'searching' && suggestsQuick && total >= LONG_SCAN_EVENTS) {
      if (!isScanAnnounced)
        context.err(
          `Scanning up to ${total} events. With --quick the node selects, without a proof that it omits none.`,
        );
      isScanAnnounced = true;
      context.progress(done, total);
    }
  };
}

function purgeDisplay(
  context: Pick<ProcessContext, 'err' | 'progress'>,
): (progress: ErasureProgress) => void {
  let previous: ErasureProgress | undefined;
  let sweptShown = 0;
  return (progress) => {
    const { done, total, swept = 0, outage } = progress;
    if (!previous) context.err('Waiting while the archive is purged.');
    if (outage !== undefined && previous?.outage === undefined)
      context.err(`Still waiting, although the last request failed: ${visible(outage)}`);
    // A sweep has no known total, so it gets a line whenever its count has doubled.
    if (done === previous?.done && swept > (previous.swept ?? 0) && swept >= 2 * sweptShown) {
      context.err(`The node has examined ${counted(swept, 'leftover object')} of the archive.`);
      sweptShown = swept;
    }
    if (total > 0) context.progress(done, total, 'segments');
    previous = progress;
  };
}

/** Throws unless the user confirms at a terminal. */
export async function confirm(
  { erasable }: Pick<ErasurePreview, 'erasable'>,
  context: Pick<ProcessContext, 'stdin' | 'isStdinTerminal' | 'err'>,
): Promise<void> {
  if (context.isStdinTerminal) {
    context.err(`Erase ${counted(erasable, 'payload')} permanently? Type "yes" to confirm.`);
    // A terminal delivers one line at a time.
    for await (const line of context.stdin) {
      if (Buffer.from(line).toString().trim() === 'yes') return;
      break;
    }
  }
  throw usage('nothing was erased: the erasure was not confirmed', {
    hint: 'Confirm at a terminal, or add --yes.',
  });
}

/** `count` is null if the events could not be read. */
export function describeGuessable(count: number | null): string[] {
  if (count === 0) return [];
  const subject =
    count === null
      ? 'events of the default tenant may have'
      : `${counted(count, 'event')} of the default tenant had`;
  return [
    `Note: ${subject} no salt. Digests stay public, so whoever guesses such an event exactly can confirm it. Log personal data in a named tenant.`,
  ];
}
