// Renders an audit report as a self-contained HTML page without scripts, for mailing, printing and
// archiving.
import { type Audit } from './audit.ts';
import { count, dateOf } from './format.ts';
import { changesSection } from './html-changes.ts';
import {
  checksSection,
  escape,
  factsSection,
  notCheckedSection,
  page,
} from '../../../src/web/report/html-page.ts';
import { VERDICT_LABELS } from '../../../src/web/shared/format.ts';
import { describeCaveat } from '../../../src/client/display/describe-caveat.ts';

export interface ReportOptions {
  /** The local identity that ran the audit. */
  readonly by: string;
  readonly software: string;
  /** The command line of the audit. */
  readonly command: string;
  /** Paths of the evidence files. */
  readonly evidencePaths: readonly string[];
}

/** What the verdict means. Only evidence implicates the log; a corrupt copy does not. */
export function verdictOf({
  status,
  checks,
  verdictLimits = [],
}: Pick<Audit, 'status' | 'checks' | 'verdictLimits'>): string {
  if (status === 'verified')
    return `${['the audited entries are exactly those that the log signed', ...verdictLimits.map(describeCaveat)].join('; not checked: ')}.`;
  if (status === 'incomplete') return 'not every requested check could be completed.';
  return checks.some(({ evidence }) => evidence !== undefined)
    ? 'the log has contradicted itself, and there is proof.'
    : 'this log, or this copy of it, did not pass a check.';
}

export function formatReport(audit: Audit, options: ReportOptions): string {
  const { origin, status, time } = audit;
  const facts = [
    ['Read from', audit.target],
    ['When', dateOf(time)],
    ['By', options.by],
    ['With', options.software],
    ...options.evidencePaths.map((path) => ['Evidence', path] as const),
  ] as const;
  const body = `<div class="verdict ${status}">${VERDICT_LABELS[status]}: ${escape(verdictOf(audit))}<p>${escape(summary(audit))}</p></div>
${changesSection(audit.changes)}
${checksSection(audit.checks)}
${notCheckedSection(audit.caveats.map(describeCaveat))}
${factsSection('This audit', facts)}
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
