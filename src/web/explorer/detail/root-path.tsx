// Draws the path in the history tree from an event to the signed root.
import { inclusionSpans } from '../../../core/trees/history/position.ts';
import { formatCount, formatNumber } from '../../shared/format.ts';

const START = 24;
const END = 376;
const MIDDLE = 44;

export function RootPath({ version, size }: { readonly version: number; readonly size: number }) {
  const spans = inclusionSpans(version, size);
  const gap = (END - START) / (spans.length + 1);
  const summary = `${formatCount(spans.length, 'hash', 'hashes')} from this event to the signed root of ${formatCount(size, 'entry', 'entries')}`;
  return (
    <>
      <svg class="root-path" viewBox="0 0 400 88" role="img" aria-label={summary}>
        <path class="root-path-line" d={`M${START} ${MIDDLE}H${END}`} />
        {spans.map(({ from, to }, level) => {
          const x = START + gap * (level + 1);
          const side = from < version ? -1 : 1;
          const height = 6 + (22 * Math.log2(to - from)) / Math.log2(size);
          const width = Math.min(height, gap - 1);
          return (
            <g key={from}>
              <title>
                {to - from === 1
                  ? `Version ${formatNumber(from)}`
                  : `Versions ${formatNumber(from)} to ${formatNumber(to - 1)}`}
              </title>
              <path
                class="root-path-subtree"
                d={`M${x} ${MIDDLE}v${side * 12}l${width / 2} ${side * height}h${-width}l${width / 2} ${-side * height}`}
              />
              <circle cx={x} cy={MIDDLE} r="2.5" />
            </g>
          );
        })}
        <circle cx={START} cy={MIDDLE} r="6" />
        <rect x={END - 7} y={MIDDLE - 7} width="14" height="14" rx="3" />
        <text x={START} y={MIDDLE + 22}>
          event
        </text>
        <text x={END} y={MIDDLE + 22}>
          root
        </text>
      </svg>
      <p class="quiet">{summary}. Older subtrees are above the line, newer ones below.</p>
    </>
  );
}
