// Renders the administrative changes in an audit report.
import { changesWarning, TOPICS, type Changes } from './changes.ts';
import { type Change } from './describe-change.ts';
import { dateOf } from './format.ts';
import { escape } from '../../../src/web/report/html-page.ts';

export function changesSection(changes: Changes | null): string {
  const parts = ['<h2>Erasures, losses and administrative changes</h2>', '<section class="changes">'];
  const warning = changesWarning(changes);
  if (warning !== undefined) parts.push(`<p class="incomplete">${escape(warning)}</p>`);
  if (changes) {
    parts.push(
      '<small>As recorded since the log began. The audit cannot tell whether a change was justified: compare each with your approvals.</small>',
    );
    for (const [topic, title] of Object.entries(TOPICS))
      parts.push(
        table(
          title,
          changes.events.filter((event) => event.topic === topic),
        ),
      );
  }
  return [...parts, '</section>'].join('\n');
}

function table(title: string, events: readonly Change[]): string {
  if (events.length === 0) return `<h3>${title}: none</h3>`;
  return `<h3>${title}: ${events.length.toLocaleString('en-US')}</h3>
<table>
<thead><tr><th>When</th><th>Credential</th><th>What happened</th></tr></thead>
${events.map(row).join('\n')}
</table>`;
}

function row({ version, time, credential, description, reason }: Change): string {
  const who = credential === '' ? '<small>none recorded</small>' : escape(credential);
  const why = reason === undefined ? '' : `<div>Stated reason: <b><bdi>${escape(reason)}</bdi></b></div>`;
  return `<tr><td>${dateOf(time)}<small>Entry ${version}</small></td><td>${who}</td><td>${escape(description)}${why}</td></tr>`;
}
