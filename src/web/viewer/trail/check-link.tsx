// The link beside the badge that checks the rest of a search, or stops a long check. Its reader
// need not know that there are two searches.
import { type Exploration } from '../../explorer/exploration.tsx';
import { LIMITS } from '../../explorer/results.ts';
import { formatEstimate, formatShare } from '../../explorer/summary.ts';
import { t } from '../../shared/texts/texts.ts';

/** Returns undefined if the reader has nothing to decide. */
export function checkLinkOf({ unfinished, results, setPaused }: Exploration) {
  if (!unfinished) return undefined;
  const { state, kind, read, total, remainingMs } = unfinished;
  const isRunning = state === 'running';
  const isLong = isRunning && kind !== undefined && total > LIMITS.step;
  const hasProvenRows = results?.listing === 'newest';
  // Proven rows with a proven count need no further check, but one that is running can be stopped.
  const canStart = !isRunning && !(hasProvenRows && results.countedBy === 'chain');
  const canStop = isLong && (!hasProvenRows || kind === 'complete');
  if (!canStart && !canStop) return undefined;
  const start = kind === 'quick' ? t('Continue') : t('Check all events');
  const duration =
    kind === 'quick' ? undefined : t('Takes about {duration}', { duration: formatEstimate(remainingMs) });
  return (
    <span class="check-link" data-state={state}>
      {isRunning && <span class="quiet">{formatShare(read, total)}</span>}
      <button
        type="button"
        class="link"
        title={isRunning ? undefined : duration}
        onClick={() => setPaused(isRunning)}
      >
        {isRunning ? t('Stop') : start}
      </button>
    </span>
  );
}
