// The advice for a customer whose trail shows no rows.
import { ComparisonExport, ExportIfAnswering } from '../../explorer/export/comparison-export.tsx';
import { UNFILTERED } from '../../explorer/query.ts';
import { Distrust, NoMatch, NotLoaded, type NoRowsProps } from '../../explorer/results-area.tsx';
import { hasWords } from '../names/name-search.ts';
import { t } from '../../shared/texts/texts.ts';

export function NoRows({ reason, ...exploration }: NoRowsProps) {
  const { log, state, isFirstVisit, hasVerifiedHead, unfinished, summary } = exploration;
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
  const { matchesNoName, typedText = '' } = state.query;
  // The node's word that nothing matches is no reason to give up a search.
  const isUnchecked = unfinished && summary.status !== 'verified';
  const advice = [
    isUnchecked && t('This result has not been checked against all events yet.'),
    matchesNoName && t('None of the names from the application matches your words.'),
    // An empty result could be read as proof that a person has done nothing.
    hasWords(typedText) &&
      t('People without a name appear in the “{menu}” menu by their identifier.', { menu: t('Person') }),
    !isUnchecked && t('Try other words, or fewer filters.'),
  ];
  return (
    <NoMatch {...exploration} advice={advice.filter(Boolean).join(' ')}>
      {state.query.text !== '' && (
        <button type="button" onClick={() => state.search(UNFILTERED)}>
          {t('Show all events')}
        </button>
      )}
    </NoMatch>
  );
}
