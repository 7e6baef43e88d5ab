// The viewer's export menu. Its CSV file has the host's names, and its period is of whole days.
import { useExplorer } from '../../explorer/context.tsx';
import { ExportMenu } from '../../explorer/export/export-menu.tsx';
import { widenedPeriod } from '../../explorer/export/exports.ts';
import { type JobControl } from '../../explorer/worker/jobs.ts';
import { formatLocal } from '../../shared/time.ts';
import { useNames } from '../names/named.tsx';
import { trailCsv } from './trail-csv.ts';
import { t } from '../../shared/texts/texts.ts';

export function TrailExport() {
  const { runJob, query, utc } = useExplorer();
  const names = useNames();
  const buildCsv = async (control: JobControl) =>
    trailCsv(await runJob('readTrailRows', query, control), { names, utc }, control.signal);
  return (
    <ExportMenu key={JSON.stringify(query)} buildCsv={buildCsv} mayWiden>
      <PeriodNote />
      {names?.hasCaptions && (
        <p class="quiet">{t('Only the CSV file has the current names. They are not verified.')}</p>
      )}
    </ExportMenu>
  );
}

/** Says before the download what the period means for the verifiable file. */
function PeriodNote() {
  const { query, utc } = useExplorer();
  const isOpenEnded = (query.since === undefined) !== (query.until === undefined);
  if (query.time === 'event' && isOpenEnded)
    return (
      <p class="quiet">{t('To prove that no event is missing, the period needs a first and a last day.')}</p>
    );
  const period = widenedPeriod(query);
  if (!period) return null;
  const format = (time: number) => `${formatLocal(time, 'date', utc)} ${formatLocal(time, 'time', utc)}`;
  return (
    <p class="quiet">
      {t(
        'To prove that no event is missing, the verifiable file is widened to whole UTC days: {since} to {until} in your time.',
        { since: format(period.since), until: format(period.until) },
      )}
    </p>
  );
}
