// The viewer's CSV file: the columns on the screen, with the host's names, then what was logged.
import { formatCsvRow } from '../../../core/search/csv.ts';
import { csvFile, type ExportFile } from '../../explorer/export/exports.ts';
import { LOGGED_COLUMNS, type TrailRows } from '../../explorer/export/trail-rows.ts';
import { inWords, type Party } from '../../shared/activity/activity.ts';
import { formatTimestamp, zoneName } from '../../shared/time.ts';
import { findActors, mayNameActors } from '../names/erased-actors.ts';
import { type Names } from '../names/names.ts';

const NAMED_COLUMNS = [
  'Person',
  'Person ID',
  'On behalf of',
  'On behalf of ID',
  'Action',
  'Action ID',
  'Target',
  'Target ID',
];

export async function trailCsv(
  { query, rows: read, status }: TrailRows,
  { names, utc }: { readonly names: Names | undefined; readonly utc: boolean },
  signal?: AbortSignal,
): Promise<ExportFile> {
  const now = Date.now();
  const needsActors = names?.hasHost() === true && read.some((row) => mayNameActors(row, now));
  const actors = needsActors ? await names.lookUpActors() : undefined;
  signal?.throwIfAborted();
  const rows = read.map((row) => ({ ...row, ...findActors(row, actors, now) }));
  const parties = rows.flatMap(({ actor, onBehalfOf, targets }) =>
    [actor ?? [], onBehalfOf ?? [], targets].flat(),
  );
  const hosted = await names?.lookUp(
    parties.map(({ value }) => value),
    signal,
  );
  const nameOf = ({ value, displayName }: Party) => hosted?.names.get(value) ?? displayName ?? value;
  const lines = rows.map((row) => {
    const { eventTime, hasOwnTime, actor, onBehalfOf, targets, logged } = row;
    const action = names?.actionOf(row) ?? row.action;
    const named = formatCsvRow([
      formatTimestamp(eventTime, utc) + (hasOwnTime ? '' : ' (recorded)'),
      actor && nameOf(actor),
      actor?.value,
      onBehalfOf && nameOf(onBehalfOf),
      onBehalfOf?.value,
      action && (names?.titles().get(action) ?? inWords(action)),
      action,
      targets.map(nameOf).join(', '),
      targets.map(({ value }) => value).join(', '),
    ]);
    return `${named.trimEnd()},${logged}`;
  });
  const header = [`Time (${zoneName(utc)})`, ...NAMED_COLUMNS, ...LOGGED_COLUMNS];
  const lacksNames = hosted?.hasFailed === true || (needsActors && !actors);
  return { ...csvFile(query, status, header, lines), lacksNames };
}
