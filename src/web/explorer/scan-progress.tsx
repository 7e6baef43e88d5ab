// The progress of an unfinished search, and the button that starts, stops or continues it.
import { formatCount, formatNumber } from '../console/format.ts';
import { describeEstimate } from './summary.ts';
import { type Scan, type SearchRun } from './search-run.ts';

const RUNNING = { quick: 'Quick search', complete: 'Complete search' };

function wordsOf({ state, kind, read, total, remainingMs }: Scan) {
  const [events, time] = [formatCount(total, 'event'), describeEstimate(remainingMs)];
  const text = total > 0 ? ` at ${formatNumber(read)} of ${events}, ${time} left` : '';
  if (state === 'running') return { title: kind ? RUNNING[kind] : 'Searching', text, action: 'Stop' };
  return kind === 'complete' && read === 0 && total > 0
    ? { title: 'Complete search', text: ` reads up to ${events} in ${time}`, action: 'Run complete search' }
    : { title: 'Paused', text, action: 'Continue' };
}

export function ScanProgress({ run }: { readonly run: SearchRun }) {
  const { scan } = run;
  const { state, kind, read, total } = scan;
  const { title, text, action } = wordsOf(scan);
  const isRunning = state === 'running';
  return (
    <div class="scan" data-state={state}>
      <span>
        <strong>{title}</strong>
        {text}
      </span>
      {kind === 'quick' && isRunning ? (
        <progress key="unknown" aria-label="Events searched" />
      ) : (
        <progress aria-label="Events searched" max={Math.max(1, total)} value={read} />
      )}
      <button
        type="button"
        class={isRunning ? undefined : 'primary'}
        onClick={() => (isRunning ? run.pause() : run.resume())}
      >
        {action}
      </button>
    </div>
  );
}
