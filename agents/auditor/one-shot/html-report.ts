// Renders an audit report as a self-contained HTML page without scripts, for mailing, printing and
// archiving.
import { type Audit } from './audit.ts';
import { type ComparedCheckpoint } from './external-checkpoints.ts';
import { count, dateOf } from './format.ts';
import { changesSection } from './html-changes.ts';
import { checksSection, escape, factsSection, notCheckedSection, page } from './html-page.ts';

export interface ReportOptions {
  /** The local identity that ran the audit. */
  readonly by: string;
  readonly software: string;
  /** The command line of the audit. */
  readonly command: string;
  /** Paths of the evidence files. */
  readonly evidencePaths: readonly string[];
}

/** The headline verdict. Only evidence implicates the log; a corrupt copy does not. */
export function verdictOf({ status, checks }: Pick<Audit, 'status' | 'checks'>): string {
  if (status === 'verified') return 'Verified: the audited entries are exactly those that the log signed.';
  if (status === 'incomplete') return 'Incomplete: not every requested check could be completed.';
  return checks.some(({ evidence }) => evidence !== undefined)
    ? 'Failed: the log has contradicted itself, and there is proof.'
    : 'Failed: this log, or this copy of it, did not pass a check.';
}

export function formatReport(audit: Audit, options: ReportOptions): string {
  const { origin, status, time, heads } = audit;
  const body = `<div class="verdict ${status}">${verdictOf(audit)}<p>${escape(summary(audit))}</p></div>
${changesSection(audit.changes)}
${checksSection(audit.checks)}
${headTable(heads)}
${notCheckedSection(audit.notChecked)}
${factsSection('This audit', facts(audit, options))}
<h2>Check it yourself</h2>
<section>
<small>To reproduce this audit, run:</small>
<pre>${escape(options.command)}</pre>
<small>Verifier key:</small>
<pre>${escape(audit.vkey)}</pre>
<small>Audited checkpoint:</small>
<pre>${escape(audit.note ?? 'No valid checkpoint.')}</pre>
</section>`;
  return page(`Audit of ${origin}`, time, body);
}

/** One sentence about the log, for the page and the terminal. */
export function summary({ size, firstTime, lastTime }: Audit): string {
  if (size === undefined) return 'No valid checkpoint.';
  const entries = count(size, 'entry');
  if (firstTime === undefined || lastTime === undefined) return `${entries}.`;
  return `${entries}, from ${dateOf(firstTime)} to ${dateOf(lastTime)}.`;
}

function headTable(heads: readonly ComparedCheckpoint[]): string {
  if (heads.length === 0) return '';
  const words = {
    same: 'the same history',
    ahead: 'more entries than were audited',
    other: 'another history',
    silent: 'could not be compared',
  } as const;
  const classes = { same: 'verified', ahead: 'incomplete', other: 'failed', silent: 'incomplete' } as const;
  const rows = heads.map(({ from, size, relation }) => {
    const events = size === undefined ? '–' : size.toLocaleString('en-US');
    return `<tr><td>${escape(from)}</td><td>${events}</td><td class="${classes[relation]}">${words[relation]}</td></tr>`;
  });
  return `<h2>Compared checkpoints</h2>
<section><table>
<tr><th>Source</th><th>Entries</th><th>Result</th></tr>
${rows.join('\n')}
</table></section>`;
}

function facts(
  audit: Audit,
  { by, software, evidencePaths }: ReportOptions,
): readonly (readonly [string, string])[] {
  const { target, time, seconds, since, distinct } = audit;
  return [
    ['Read from', target],
    ['When', dateOf(time)],
    ['By', by],
    ['With', `${software}, in ${seconds < 10 ? seconds.toFixed(1) : Math.round(seconds)} s`],
    ...(distinct === undefined ? [] : ([['Distinct entries', distinct.toLocaleString('en-US')]] as const)),
    ...(since
      ? ([['Resumed from', `${count(since.size, 'entry')} audited on ${dateOf(since.time)}`]] as const)
      : []),
    ...evidencePaths.map((path) => ['Evidence', path] as const),
  ];
}
