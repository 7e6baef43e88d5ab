// After an alarm, exports what the server shows now, for a comparison with an earlier export.
//
// The page's own client refuses a log that does not extend what the browser remembers. This export
// therefore starts without that memory, and leaves it unchanged, so the alarm stays.
import { createReadClient } from '../../../client/client.ts';
import { ErrorNotice, KeepEvidenceLink, saveAs } from '../../shared/components.tsx';
import { useCounter, useQuery } from '../../shared/hooks.tsx';
import { createTemporaryHeadStore } from '../../shared/trust.ts';
import { useExplorer } from '../context.tsx';
import { type Exploration } from '../exploration.tsx';
import { type ExplorerQuery } from '../query.ts';
import { isGap } from '../results.ts';
import { createJobRunner } from '../worker/worker.tsx';
import { t } from '../../shared/texts/texts.ts';

type Props = Pick<Exploration, 'log'>;

export function ComparisonExport({ log }: Props) {
  const { query: shown, onExport } = useExplorer();
  const { tenant } = shown;
  const [clicks, click] = useCounter();
  async function download(signal: AbortSignal) {
    if (clicks === 0) return undefined;
    const query: ExplorerQuery = {
      text: '',
      tenant,
      since: undefined,
      until: undefined,
      time: 'event',
    };
    const runJob = createJobRunner({ ...log.options, headStore: createTemporaryHeadStore() });
    const { name, parts, status } = await runJob('exportVerifiable', { query, columns: [] }, { signal });
    saveAs(name, parts, tenant);
    onExport?.({ format: 'verifiable', count: status.matches, filter: {} });
    return status;
  }
  const { value: saved, error } = useQuery(download, [clicks], { retries: false });
  const isBusy = clicks > 0 && !saved && !error;
  return (
    <>
      <p>
        {t(
          'To see which events differ, save a new export. Then drop it into the offline verifier, together with an export that you kept earlier.',
        )}{' '}
        <KeepEvidenceLink />
      </p>
      <button type="button" aria-disabled={isBusy} onClick={isBusy ? undefined : click}>
        {isBusy ? t('Exporting…') : t('Export for comparison')}
      </button>
      {saved && (
        <p role="status">
          {t('Saved {count} events, as the server shows them now.', { count: saved.matches })}{' '}
          {isGap(saved.verdict) && `${t('The export is incomplete.')} `}
          {t('Keep your earlier exports too.')}
        </p>
      )}
      {error && <ErrorNotice error={error} />}
    </>
  );
}

/**
 * A server that refuses to prove its history looks like an outage, except that it still answers a
 * new visitor. Only then is there something to export.
 */
export function ExportIfAnswering({ log }: Props) {
  const { value: snapshot } = useQuery(
    () => createReadClient({ ...log.options, headStore: undefined }).snapshot(),
    [log],
  );
  if (!snapshot) return null;
  return (
    <>
      <p>{t('The server answers, but has not shown that it still has all earlier events.')}</p>
      <ComparisonExport log={log} />
    </>
  );
}
