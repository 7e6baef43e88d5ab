// The table of events in an HTML report.
import { type LoggedEvent } from '../../core/verify/logged-event.ts';
import { eventTable } from '../verifier/event-table.ts';
import { escape } from './html-page.ts';

/** `notes` can have a sentence for each event. */
export function eventsSection(events: readonly LoggedEvent[], notes: readonly string[] = []): string {
  const { titles, rows } = eventTable(events);
  const line = (tag: string, cells: readonly string[]) =>
    `<tr>${cells.map((cell) => `<${tag}>${escape(cell)}</${tag}>`).join('')}</tr>`;
  const bodies = rows.map(({ cells, heading, payload }, at) => {
    const note = notes[at] === undefined ? '' : `<div>${escape(notes[at])}</div>`;
    const details = payload
      ? `<details><summary>${escape(heading)}</summary><pre>${escape(payload)}</pre></details>`
      : escape(heading);
    return `<tbody>${line('td', cells)}<tr><td colspan="${titles.length}">${note}${details}</td></tr></tbody>`;
  });
  return `<section class="events"><table>\n<thead>${line('th', titles)}</thead>\n${bodies.join('\n')}\n</table></section>`;
}
