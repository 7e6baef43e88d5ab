// Shows what an erasure would remove, and asks for confirmation.
import { usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { counted, eventLine, visible } from '../client/print-events.ts';
import { type Plan } from './erase-query.ts';

const SAMPLE_CHARS_MAX = 400;

export function describePlan({ status, erasable, versions, blocked, samples, indexedFields }: Plan): string {
  const lines = [
    `Found ${status.summary}.`,
    'Words match whole words in values, member names and labels. Use *word* to match inside others.',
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
  return lines.join('\n');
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
