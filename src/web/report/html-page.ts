// The parts that all HTML reports share.
import { type CheckResult, type VerdictStatus } from '../../core/base/verdict.ts';
import { dateOf } from '../../client/display/date-of.ts';

export function escape(text: string): string {
  const names: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;' };
  return text.replace(/[&<>"]/g, (character) => names[character]!);
}

const SIGNS: Readonly<Record<VerdictStatus, string>> = {
  verified: '✓',
  partial: '◐',
  failed: '✗',
  incomplete: '⚠',
};

const STYLE = `
:root { color-scheme: light dark; --ground: #f6f6f3; --paper: #fff; --ink: #1c2024; --soft: #5f676e; --line: #dfe1dd;
  --verified: #17734a; --verified-ground: #e4f2ea; --failed: #b3261e; --failed-ground: #fbe7e5; --incomplete: #8a5a00; --incomplete-ground: #fbf0d9;
  --partial: #24569e; --partial-ground: #e3ecfa; }
@media (prefers-color-scheme: dark) { :root { --ground: #14171a; --paper: #1d2125; --ink: #e7e9ea; --soft: #9aa3aa; --line: #32383d;
  --verified: #6fcf9c; --verified-ground: #17322a; --failed: #ff9d94; --failed-ground: #41201e; --incomplete: #f0c05a; --incomplete-ground: #3a2f17;
  --partial: #9cc2ff; --partial-ground: #1a2638; } }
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
.partial { color: var(--partial); } .verdict.partial { background: var(--partial-ground); }
.verdict.partial::before { content: '${SIGNS.partial} '; } .verdict.incomplete::before { content: '${SIGNS.incomplete} '; }
section { background: var(--paper); border: 1px solid var(--line); border-radius: .6rem; padding: 1.1rem 1.4rem; }
ul { list-style: none; margin: 0; padding: 0; }
li { display: grid; grid-template-columns: 1.6rem 1fr; padding: .55rem 0; }
li + li { border-top: 1px solid var(--line); }
li b { font-size: 1.1rem; line-height: 1.4; }
small, dt { color: var(--soft); font-size: .875rem; }
small { display: block; overflow-wrap: anywhere; }
dl { display: grid; grid-template-columns: max-content 1fr; gap: .35rem 1.5rem; margin: 0; }
dd { margin: 0; overflow-wrap: anywhere; }
table { border-collapse: collapse; width: 100%; } th { text-align: left; font-weight: 500; color: var(--soft); font-size: .875rem; }
td, th { padding: .45rem .8rem .45rem 0; border-bottom: 1px solid var(--line); overflow-wrap: anywhere; }
td:nth-child(2), th:nth-child(2) { text-align: right; font-variant-numeric: tabular-nums; } tr:last-child td { border: 0; }
pre { margin: .3rem 0 1rem; padding: .8rem 1rem; background: var(--ground); border-radius: .4rem; font-size: .8125rem; white-space: pre-wrap; overflow-wrap: anywhere; }
pre:last-child { margin-bottom: 0; }
.changes { break-inside: auto; } .changes h3 { font-size: 1rem; margin: 1.4rem 0 .2rem; } .changes tr { break-inside: avoid; }
.changes td, .changes th { text-align: left; vertical-align: top; font-size: .875rem; }
.changes th:first-child { width: 25%; } .changes th:nth-child(2) { width: 17%; }
.events { break-inside: auto; } .events tbody { border-top: 1px solid var(--line); break-inside: avoid; }
.events td, .events th { text-align: left; vertical-align: top; font-size: .875rem; border: 0; overflow-wrap: break-word; }
.events td:last-child { overflow-wrap: anywhere; } .events td[colspan] { color: var(--soft); font-size: .75rem; padding-top: 0; }
@media screen { .events { overflow-x: auto; } }
@media print { body { background: none; } section, .verdict { break-inside: avoid; } }
`;

/** `body` is HTML. */
export function page(title: string, time: number, body: string): string {
  return pageStart(title, time) + body + PAGE_END;
}

/** The HTML before the body, for a page that is written in parts. */
export function pageStart(title: string, time: number): string {
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>${escape(title)}, ${dateOf(time)}</title>
<style>${STYLE}</style>
</head>
<body>
<main>
<h1>${escape(title)}</h1>
`;
}

export const PAGE_END = '\n</main>\n</body>\n</html>\n';

export function checksSection(checks: readonly CheckResult[]): string {
  return section('What was checked', 'ul', checks.map(item));
}

export function notCheckedSection(texts: readonly string[]): string {
  const items = texts.map((text) => `<li><b>·</b><div>${escape(text)}</div></li>`);
  return section('What was not checked', 'ul', items);
}

export function factsSection(title: string, facts: readonly (readonly [string, string])[]): string {
  const items = facts.map(([name, value]) => `<dt>${escape(name)}</dt><dd>${escape(value)}</dd>`);
  return section(title, 'dl', items);
}

function section(title: string, tag: string, items: readonly string[]): string {
  return items.length === 0
    ? ''
    : `<h2>${title}</h2>\n<section><${tag}>\n${items.join('\n')}\n</${tag}></section>`;
}

function item({ name, status, message, code }: CheckResult): string {
  const more = code === undefined ? '' : `<small>${escape(code)}</small>`;
  const text = name === 'payloads' ? `Payloads: ${message}` : message;
  return `<li><b class="${status}">${SIGNS[status]}</b><div>${escape(text)}${more}</div></li>`;
}
