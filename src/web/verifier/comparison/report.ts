// A comparison of exports as one HTML page, for a third party. The page proves nothing: it says how
// to repeat the comparison from the files and the keys.
import { shellQuote } from '../../../crypto/shell-quote.ts';
import { type ExportComparison } from '../../../verify/saved/exports/compare.ts';
import { formatNumber, qualifyTitle, VERDICT_LABELS } from '../../console/format.ts';
import { dateOf } from '../../../client/display/date-of.ts';
import { eventsSection } from '../../report/html-events.ts';
import { escape, factsSection, notCheckedSection, page } from '../../report/html-page.ts';
import { describeComparison, type ComparisonText, type EventSection, type FileText } from './describe.ts';

const paragraph = (text: string): string => `<p>${escape(text)}</p>`;

export function comparisonReport(comparison: ExportComparison, now: number): string {
  const text = describeComparison(comparison);
  const parts = [
    `<div class="verdict ${text.status}">${escape(qualifyTitle(text.status, text.title))}${text.paragraphs.map(paragraph).join('')}</div>`,
    ...text.sections.map(differenceSection),
    ...text.files.map(fileSection),
    repeatSection(comparison, text),
    notCheckedSection(text.limits),
    factsSection('This comparison', [
      ['Verdict', VERDICT_LABELS[text.status]],
      ['When', dateOf(now)],
    ]),
  ];
  return page('Comparison of exports', now, parts.join('\n'));
}

function differenceSection({ title, explanation, count, events }: EventSection): string {
  const part = count > events.length ? ` ${formatNumber(events.length)} of them are listed.` : '';
  const table = eventsSection(
    events.map(({ event }) => event),
    events.map(({ note }) => note),
  );
  return `<h2>${title}: ${formatNumber(count)}</h2>\n${paragraph(explanation + part)}\n${table}`;
}

function fileSection({ name, summary, problems, facts }: FileText, at: number): string {
  const notes = problems.map((problem) => ['Note', problem] as const);
  return factsSection(`File ${at + 1}`, [['Name', name], ['Content', summary], ...notes, ...facts]);
}

/** The command names no unconfirmed or revoked key, which it would turn into a trusted one. */
function repeatSection({ files, isReordered }: ExportComparison, text: ComparisonText): string {
  const names = text.files.map(({ name }) => shellQuote(name.replace(/^-/, './-')));
  // With the newest file last, the command would omit the warning and the later events.
  if (isReordered) names.reverse();
  const keys = new Set(
    files
      .filter(({ isConfirmed }) => isConfirmed)
      .map(({ vkey, isKeyEnough }) => (isKeyEnough ? vkey : 'TRUST_FILE')),
  );
  const command = ['qed verify', ...names, ...[...keys].map((vkey) => `--trust ${shellQuote(vkey)}`)];
  return `<h2>Repeat this check</h2>
<section>
<p>Anyone can edit a report, so do not rely on this one. Ask for the files above, and confirm with an independent source that each public key is the operator's. Then drop the files into your own copy of verifier.html, or run this command. Neither needs a network.</p>
<pre>${escape(command.join(' '))}</pre>
<p>If the operator has published a trust file, give that instead of its keys: it also says which keys are revoked, and what a recovery has lost.</p>
</section>`;
}
