// The progress of an unfinished scan, and the button that stops or continues it.
import { formatCount, formatNumber } from '../console/format.ts';
import { type useResults } from './use-results.tsx';

export function ScanProgress({
  scan: { state, read, total },
  onStop,
  onContinue,
}: ReturnType<typeof useResults>) {
  const isRunning = state === 'running';
  return (
    <div class="scan" data-state={state}>
      <span>
        <strong>{isRunning ? 'Searching' : 'Paused'}</strong>
        {total > 0 && ` at ${formatNumber(read)} of ${formatCount(total, 'event')}`}
      </span>
      <progress aria-label="Events searched" max={Math.max(1, total)} value={read} />
      <button
        type="button"
        class={isRunning ? undefined : 'primary'}
        onClick={isRunning ? onStop : onContinue}
      >
        {isRunning ? 'Stop' : 'Continue'}
      </button>
    </div>
  );
}
