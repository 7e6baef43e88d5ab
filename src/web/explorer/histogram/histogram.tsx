// The events of a query over time. Dragging, or the arrow keys and Enter, zoom into a range.
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { formatCount, formatNumber } from '../../shared/format.ts';
import { formatInstant, formatTimestamp } from '../../shared/time.ts';
import { SAMPLE_ROWS } from '../../../client/display/columns.ts';
import { isUndated } from '../../../client/display/undated.ts';
import { barsOf, describeStep } from './buckets.ts';
import { isGap, type Results } from '../results.ts';
import { useExplorer } from '../context.tsx';

/** A zoom replaces the chart. After a zoom by keyboard, the next chart takes the focus back. */
let wantsFocus = false;

export function Histogram({ results }: { readonly results: Results }) {
  const { times, scan, verdict, isChartedByNode } = results;
  const { query, utc, search } = useExplorer();
  const { buckets, step } = barsOf(times, query);
  const isPartial = (!isChartedByNode && scan.next !== undefined) || isGap(verdict);
  const [selection, setSelection] = useState<readonly [anchor: number, cursor: number]>();
  // Pointer events can arrive faster than renders.
  const dragStart = useRef<number | undefined>(undefined);
  const bars = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    if (wantsFocus && document.activeElement === document.body) bars.current?.focus();
    wantsFocus = false;
  }, []);
  const end = buckets.length - 1;
  const clamp = (index: number): number => Math.max(0, Math.min(end, index));
  const anchor = clamp(selection?.[0] ?? end);
  const cursor = clamp(selection?.[1] ?? end);
  const first = Math.min(anchor, cursor);
  const last = Math.max(anchor, cursor);
  const highest = Math.max(...buckets.map(({ count }) => count));
  const format = (time: number): string => formatInstant(time, utc);
  const sum = (from: number, to: number): number =>
    buckets.slice(from, to + 1).reduce((total, { count }) => total + count, 0);
  const selected =
    `${isPartial ? 'At least ' : ''}${formatCount(sum(first, last), 'event')} ` +
    `from ${format(buckets[first]!.since)} to ${format(buckets[last]!.until)}`;

  function zoom(one: number, other: number): void {
    setSelection(undefined);
    search({ since: buckets[Math.min(one, other)]!.since, until: buckets[Math.max(one, other)]!.until });
  }
  function indexAt({ currentTarget, clientX }: PointerEvent): number {
    const { left, width } = (currentTarget as Element).getBoundingClientRect();
    return clamp(Math.floor(((clientX - left) / width) * buckets.length));
  }
  function cancel(): void {
    dragStart.current = undefined;
    setSelection(undefined);
  }
  function onKeyDown(pressed: KeyboardEvent): void {
    const moves: Record<string, number> = {
      ArrowLeft: cursor - 1,
      ArrowRight: cursor + 1,
      Home: 0,
      End: end,
    };
    const next = moves[pressed.key];
    if (next !== undefined) setSelection([pressed.shiftKey ? anchor : clamp(next), clamp(next)]);
    else if (pressed.key === 'Enter') {
      wantsFocus = true;
      zoom(anchor, cursor);
    } else if (pressed.key === 'Escape') cancel();
    else return;
    pressed.preventDefault();
  }

  return (
    <div class="panel histogram">
      <div class="histogram-caption">
        <span class="ellipsis">
          {selection
            ? selected
            : `Events per ${describeStep(step)}, peak ${formatNumber(highest)}${isPartial ? ' so far' : ''}${isChartedByNode ? ', as counted by the node' : ''}`}
        </span>
        <span class="histogram-hint">Drag to zoom</span>
        <span class="histogram-keys" id="histogram-keys">
          Arrow keys move, Shift extends, Enter zooms
        </span>
      </div>
      <div
        ref={bars}
        class="histogram-bars"
        role="slider"
        tabIndex={0}
        aria-label="Events over time"
        aria-describedby="histogram-keys"
        aria-valuemin={0}
        aria-valuemax={end}
        aria-valuenow={cursor}
        aria-valuetext={selected}
        onKeyDown={onKeyDown}
        onFocus={() => setSelection((before) => before ?? [end, end])}
        onBlur={cancel}
        onPointerDown={(pressed) => {
          if (pressed.button !== 0) return;
          pressed.currentTarget.setPointerCapture(pressed.pointerId);
          dragStart.current = indexAt(pressed);
          setSelection([dragStart.current, dragStart.current]);
        }}
        onPointerMove={(moved) => setSelection([dragStart.current ?? indexAt(moved), indexAt(moved)])}
        onPointerUp={(released) => {
          if (dragStart.current !== undefined) zoom(dragStart.current, indexAt(released));
          dragStart.current = undefined;
        }}
        onPointerLeave={cancel}
        onPointerCancel={cancel}
      >
        {buckets.map(({ since, count }, index) => (
          <div key={since} data-selected={selection && index >= first && index <= last ? '' : undefined}>
            {count > 0 && <div style={{ height: `${(100 * count) / highest}%` }} />}
          </div>
        ))}
      </div>
      <div class="histogram-caption">
        <span>{formatTimestamp(buckets[0]!.since, utc)}</span>
        <span>{formatTimestamp(buckets[end]!.until, utc)}</span>
      </div>
      {query.time === 'event' && <UndatedWarning {...results} />}
    </div>
  );
}

/** Warns of undated events, whose import would otherwise look like a burst of activity. */
function UndatedWarning({ rows, count, listing, scan, undated: counted }: Results) {
  const sample = rows.slice(0, SAMPLE_ROWS);
  const sampled = useMemo(() => sample.filter(isUndated).length, [rows[0], sample.length]);
  const undated = listing === 'quick' ? sampled : counted;
  const isLowerBound = listing === 'quick' ? sample.length < count : scan.next !== undefined;
  if (undated === 0) return null;
  return (
    <p class="histogram-warning">
      No event time was found in {isLowerBound && 'at least '}
      {formatCount(undated, 'event')}, which the chart places at the time of logging.
    </p>
  );
}
