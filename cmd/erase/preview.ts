// Shows what an erasure would remove, and asks for confirmation.
import { type ValueCounts } from '../../src/search/folds.ts';
import { usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { counted, eventLine, visible } from '../client/print-events.ts';
import { type Plan } from './erase-query.ts';

const SAMPLE_CHARS_MAX = 400;

export function describePlan(
  { status, erasable, versions, blocked, samples, indexedFields }: Plan,
  nearMisses: ValueCounts,
): string {
  const lines = [
    `Found ${status.summary}.`,
    'Words match whole identifiers in values, member names and labels.',
    ...status.hints,
    ...Array.from(blocked, ([cause, count]) => `Cannot erase ${counted(count, 'payload')}: ${cause}.`),
  ];
  if (erasable > 0)
    lines.push(
      `To erase: ${counted(erasable, 'payload')} in ${counted(versions.size, 'tenant')}, such as:`,
      ...samples.map((match) => `  ${eventLine(match).slice(0, SAMPLE_CHARS_MAX)}`),
    );
  if (indexedFields.size > 0)
    lines.push(
      `Indexed fields that remain searchable by exact value: ${visible([...indexedFields].sort().join(', '))}.`,
      'Index only opaque identifiers, not personal data.',
    );
  return [...lines, ...describeNearMisses(nearMisses)].join('\n');
}

export function describeNearMisses({ values, overflow }: ValueCounts): readonly string[] {
  if (values.length === 0) return [];
  return [
    'Not erased: longer identifiers that contain a word of the query. Add them to it, or use *word*.',
    ...values.map(({ value, count }) => `  ${visible(value)} (${counted(count, 'event')})`),
    ...(overflow > 0 ? [`  and ${counted(overflow, 'occurrence')} of others`] : []),
  ];
}

/** Throws unless the user confirms at a terminal. */
export async function confirm(
  { erasable }: Pick<Plan, 'erasable'>,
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
