// Renders an audit report as a self-contained HTML page without scripts, for mailing, printing and
// archiving.
import { type Audit } from './audit.ts';
import { type Check } from './check-result.ts';
import { type ComparedCheckpoint } from './external-checkpoints.ts';
import { type Timeline } from './histogram.ts';
import { count, dateOf, spanOf } from './format.ts';
import { changesSection } from './html-changes.ts';
import { escape } from './html-page.ts';
import { type VerdictStatus } from '../../../src/base/verdict.ts';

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

const STYLE = `
:root { color-scheme: light dark; --ground: #f6f6f3; --paper: #fff; --ink: #1c2024; --soft: #5f676e; --line: #dfe1dd;
  --verified: #17734a; --verified-ground: #e4f2ea; --failed: #b3261e; --failed-ground: #fbe7e5; --incomplete: #8a5a00; --incomplete-ground: #fbf0d9; --bar: #3c7d9c; }
@media (prefers-color-scheme: dark) { :root { --ground: #14171a; --paper: #1d2125; --ink: #e7e9ea; --soft: #9aa3aa; --line: #32383d;
  --verified: #6fcf9c; --verified-ground: #17322a; --failed: #ff9d94; --failed-ground: #41201e; --incomplete: #f0c05a; --incomplete-ground: #3a2f17; --bar: #6fb3d2; } }
* { box-sizing: border-box; }
body { margin: 0; background: var(--ground); color: var(--ink); font: 16px/1.55 system-ui, sans-serif; }
main { max-width: 52rem; margin: 0 auto; padding: 2.5rem 1.25rem 4rem; }
h1 { font-size: 1.05rem; font-weight: 600; margin: 0 0 1rem; overflow-wrap: anywhere; }
h2 { font-size: 1.05rem; margin: 2.5rem 0 .75rem; }
.verdict { border-radius: .6rem; padding: 1.4rem 1.5rem; font-size: 1.5rem; line-height: 1.3; font-weight: 600; text-wrap: balance; }
.verdict p { font-size: 1rem; font-weight: 400; margin: .6rem 0 0; color: var(--ink); }
.verified { color: var(--verified); } .verdict.verified { background: var(--verified-ground); }
.failed { color: var(--failed); } .verdict.failed { background: var(--failed-ground); }
.incomplete { color: var(--incomplete); } .verdict.incomplete { background: var(--incomplete-ground); }
section { background: var(--paper); border: 1px solid var(--line); border-radius: .6rem; padding: 1.1rem 1.4rem; }
ul { list-style: none; margin: 0; padding: 0; }
li { display: grid; grid-template-columns: 1.6rem 1fr; padding: .55rem 0; }
li + li { border-top: 1px solid var(--line); }
li b { font-size: 1.1rem; line-height: 1.4; }
small, dt, figcaption, .axis { color: var(--soft); font-size: .875rem; }
small { display: block; overflow-wrap: anywhere; }
dl { display: grid; grid-template-columns: max-content 1fr; gap: .35rem 1.5rem; margin: 0; }
dd { margin: 0; overflow-wrap: anywhere; }
figure { margin: 0; } svg { display: block; width: 100%; height: auto; } rect { fill: var(--bar); } line { stroke: var(--line); }
.axis { display: flex; justify-content: space-between; font-variant-numeric: tabular-nums; }
table { border-collapse: collapse; width: 100%; } th { text-align: left; font-weight: 500; color: var(--soft); font-size: .875rem; }
td, th { padding: .45rem .8rem .45rem 0; border-bottom: 1px solid var(--line); overflow-wrap: anywhere; }
td:nth-child(2), th:nth-child(2) { text-align: right; font-variant-numeric: tabular-nums; } tr:last-child td { border: 0; }
pre { margin: .3rem 0 1rem; padding: .8rem 1rem; background: var(--ground); border-radius: .4rem; font-size: .8125rem; white-space: pre-wrap; overflow-wrap: anywhere; }
pre:last-child { margin-bottom: 0; }
.changes { break-inside: auto; } .changes h3 { font-size: 1rem; margin: 1.4rem 0 .2rem; } .changes tr { break-inside: avoid; }
.changes td, .changes th { text-align: left; vertical-align: top; font-size: .875rem; }
.changes th:first-child { width: 25%; } .changes th:nth-child(2) { width: 17%; }
@media print { body { background: none; } section, .verdict { break-inside: avoid; } }
`;

export function formatReport(audit: Audit, options: ReportOptions): string {
  const { origin, status, time, heads, timeline } = audit;
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>Audit of ${escape(origin)}, ${dateOf(time)}</title>
<style>${STYLE}</style>
</head>
<body>
<main>
<h1>Audit of ${escape(origin)}</h1>
<div class="verdict ${status}">${verdictOf(audit)}<p>${escape(summary(audit))}</p></div>
${changesSection(audit.changes)}
${chart(timeline)}
<h2>What was checked</h2>
<section><ul>
${audit.checks.map(item).join('\n')}
</ul></section>
${headTable(heads)}
<h2>What was not checked</h2>
<section><ul>
${audit.notChecked.map((text) => `<li><b>·</b><div>${escape(text)}</div></li>`).join('\n')}
</ul></section>
<h2>This audit</h2>
<section><dl>
${facts(audit, options)
  .map(([name, value]) => `<dt>${escape(name)}</dt><dd>${escape(value)}</dd>`)
  .join('\n')}
</dl></section>
<h2>Check it yourself</h2>
<section>
<small>To reproduce this audit, run:</small>
<pre>${escape(options.command)}</pre>
<small>Verifier key:</small>
<pre>${escape(audit.vkey)}</pre>
<small>Audited checkpoint:</small>
<pre>${escape(audit.note ?? 'No valid checkpoint.')}</pre>
</section>
</main>
</body>
</html>
`;
}

/** One sentence about the log, for the page and the terminal. */
export function summary({ size, firstTime, lastTime }: Audit): string {
  if (size === undefined) return 'No valid checkpoint.';
  const entries = count(size, 'entry');
  if (firstTime === undefined || lastTime === undefined) return `${entries}.`;
  return `${entries}, from ${dateOf(firstTime)} to ${dateOf(lastTime)}.`;
}

const SIGNS: Readonly<Record<VerdictStatus, string>> = { verified: '✓', failed: '✗', incomplete: '?' };

function item({ name, status, message, code }: Check): string {
  const more = code === undefined ? '' : `<small>${escape(code)}</small>`;
  const text = name === 'payloads' ? `Payloads: ${message}` : message;
  return `<li><b class="${status}">${SIGNS[status]}</b><div>${escape(text)}${more}</div></li>`;
}

function chart({ from, widthMs, counts }: Timeline): string {
  if (counts.length === 0) return '';
  const [width, height] = [960, 200];
  const highest = Math.max(...counts);
  const step = width / counts.length;
  const gap = step > 6 ? 2 : step > 3 ? 0.75 : 0;
  const bars = counts.flatMap((events, at) => {
    if (events === 0) return [];
    const tall = Math.max(1.5, (events / highest) * height);
    const when = dateOf(from + at * widthMs);
    const [x, y, wide] = [at * step, height - tall, step - gap].map((value) => value.toFixed(2));
    return [
      `<rect x="${x}" y="${y}" width="${wide}" height="${tall.toFixed(2)}"><title>${when}: ${count(events, 'entry')}</title></rect>`,
    ];
  });
  const end = from + counts.length * widthMs;
  const label = `Entries over time, up to ${highest.toLocaleString('en-US')} in ${spanOf(widthMs)}`;
  return `<h2>Entries over time</h2>
<section><figure>
<svg viewBox="0 0 ${width} ${height + 1}" role="img" aria-label="${label}">
<line x1="0" x2="${width}" y1="${height + 0.5}" y2="${height + 0.5}"/>
${bars.join('\n')}
</svg>
<div class="axis"><span>${dateOf(from)}</span><span>${dateOf(end)}</span></div>
<figcaption>A bar is ${spanOf(widthMs)}. The highest has ${count(highest, 'entry')}.</figcaption>
</figure></section>`;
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
