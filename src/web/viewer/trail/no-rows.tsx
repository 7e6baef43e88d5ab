// The advice for a customer whose trail shows no rows.
import { ComparisonExport, ExportIfAnswering } from '../../explorer/export/comparison-export.tsx';
import { UNFILTERED } from '../../explorer/query.ts';
import { Distrust, NoMatch, NotLoaded, type NoRowsProps } from '../../explorer/results-area.tsx';
import { t } from '../../shared/texts/texts.ts';

export function NoRows({ reason, ...exploration }: NoRowsProps) {
  const { log, state, isFirstVisit, hasVerifiedHead } = exploration;
  if (reason === 'failed') {
    return (
      <Distrust advice={t('Report this to your provider and to your auditor.')}>
        <ComparisonExport log={log} />
      </Distrust>
    );
  }
  if (reason === 'not-loaded') {
    return (
      <NotLoaded {...exploration}>
        {!isFirstVisit && !hasVerifiedHead && <ExportIfAnswering log={log} />}
      </NotLoaded>
    );
  }
  return (
    <NoMatch {...exploration} advice={t('Try other words, or fewer filters.')}>
      {state.query.text !== '' && (
        <button type="button" onClick={() => state.search(UNFILTERED)}>
          {t('Show all events')}
        </button>
      )}
    </NoMatch>
  );
}
