// A comparison of exports as one HTML page, for a third party. The page proves nothing: it says how
// to repeat the comparison from the files and the keys.
import { shellQuote } from '../../../core/crypto/shell-quote.ts';
import { type ExportComparison } from '../../../core/verify/saved/exports/compare.ts';
import { formatNumber, qualifyTitle, VERDICT_LABELS } from '../../shared/format.ts';
import { dateOf } from '../../../client/display/date-of.ts';
import { eventsSection } from '../../report/html-events.ts';
import { escape, factsSection, notCheckedSection, PAGE_END, pageStart } from '../../report/html-page.ts';
import { describeComparison, oneLine, type EventSection, type FileText } from './describe.ts';

const paragraph = (text: string): string => `<p>${escape(text)}</p>`;

/** Yields the page in parts. It has every event that differs, and so can be larger than memory. */
export async function* comparisonReport(
  comparison: ExportComparison,
  now: number,
): AsyncGenerator<string, void> {
  const text = describeComparison(comparison);
  const paragraphs = [
    ...text.paragraphs,
    `The person who made this comparison states that ${oneLine(comparison.order.at(-1)!)} is the newest export. The files cannot confirm that. Words such as "removed" and "inserted" depend on it; whether the files contradict each other does not.`,
  ];
  yield pageStart('Comparison of exports', now);
  yield `<div class="verdict ${text.status}">${escape(qualifyTitle(text.status, text.title))}${paragraphs.map(paragraph).join('')}</div>\n`;
  for (const section of text.sections) if (section.events.length > 0) yield* differenceSection(section);
  const parts = [
    ...text.files.map(fileSection),
    repeatSection(comparison),
    notCheckedSection(text.limits),
    factsSection('This comparison', [
      ['Verdict', VERDICT_LABELS[text.status]],
      ['When', dateOf(now)],
    ]),
  ];
  yield parts.join('\n');
  // Background comes last, because a rebuilt log can have logged the whole trail again.
  for (const section of text.sections) if (section.events.length === 0) yield* differenceSection(section);
  yield PAGE_END;
}

async function* differenceSection({
  title,
  explanation,
  count,
  readFrom,
}: EventSection): AsyncGenerator<string, void> {
  yield `<h2>${title}: ${formatNumber(count)}</h2>\n${paragraph(explanation)}\n`;
  for await (const batch of readFrom(0))
    yield eventsSection(
      batch.map(({ event }) => event),
      batch.map(({ note }) => note),
    );
}

function fileSection({ name, summary, problems, facts }: FileText, at: number): string {
  const notes = problems.map((problem) => ['Note', problem] as const);
  return factsSection(`File ${at + 1}`, [['Name', name], ['Content', summary], ...notes, ...facts]);
}

/** The command names no unconfirmed or revoked key, which it would turn into a trusted one. */
function repeatSection({ files, order }: ExportComparison): string {
  const names = order.map((name) => shellQuote(oneLine(name).replace(/^-/, './-')));
  const keys = new Set(
    files
      .filter(({ isConfirmed }) => isConfirmed)
      .map(({ vkey, isKeyEnough }) => (isKeyEnough ? vkey : 'TRUST_FILE')),
  );
  const command = ['qed verify', ...names, ...[...keys].map((vkey) => `--trust ${shellQuote(vkey)}`)];
  return `<h2>Repeat this check</h2>
<section>
<p>Anyone can edit a report, so do not rely on this one. Ask for the files above, and confirm with an independent source that each public key is the operator's. Then drop the files into your own copy of verifier.html, or run this command, which names the newest file last. Neither needs a network.</p>
<pre>${escape(command.join(' '))}</pre>
<p>If the operator has published a trust file, give that instead of its keys: it also says which keys are revoked, and what a recovery has lost.</p>
</section>`;
}
