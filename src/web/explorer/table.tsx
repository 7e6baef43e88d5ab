// The result table. All rows have one height, and only those near the viewport are in the DOM.
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { lacksLabels } from '../../protocol/proofs/payloads.ts';
import { cellFields, isUnknown, titleOf, widthOf } from '../../client/display/columns.ts';
import { hasOlder, type Move, type Results } from './results.ts';
import { formatTimestamp, zoneName } from './time.ts';
import { type Match } from '../../client/search/api.ts';
import { MessageLine } from './fields/message-line.tsx';
import { Value } from './fields/value.tsx';
import { preferHostName } from './names/captions.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { MISSING } from '../console/content.tsx';
import { useExplorer } from './context.tsx';

const OVERSCAN_ROWS = 8;
/** The next page is requested when the viewport is this close to the end of the rows. */
const PREFETCH_ROWS = 10;
const VALUE_CHARS = 200;
const VALUES_MAX = 2;

interface TableProps {
  readonly results: Results;
  readonly onEdge: (move: Move) => void;
}

export function Table({ results, onEdge }: TableProps) {
  const { columns, query, names, event: selected } = useExplorer();
  const { rows, start, skipped, count, scan } = results;
  const scroller = useRef<HTMLDivElement>(null);
  const [{ top, visible, rowHeight }, setViewport] = useState({ top: start, visible: 20, rowHeight: 36 });
  const [active, setActive] = useState<number>();
  const shown = useRef({ start, shouldFocus: false });
  const widths = useMemo(
    () => columns.map((column) => widthOf(rows, column, names?.hasCaptions)),
    [columns.join('\n'), names?.hasCaptions],
  );

  function measure(): void {
    const element = scroller.current;
    if (!element) return;
    const height = element.querySelector('tr[data-version]')?.getBoundingClientRect().height || rowHeight;
    const next = {
      top: shown.current.start + Math.floor(element.scrollTop / height),
      visible: Math.ceil(element.clientHeight / height),
      rowHeight: height,
    };
    setViewport((old) =>
      old.top === next.top && old.visible === next.visible && old.rowHeight === height ? old : next,
    );
  }

  // Keeps the same rows in view when rows are added or evicted above, except at the live edge.
  const scrollTop = scroller.current?.scrollTop ?? 0;
  const hadSkipped = useRef(false);
  useLayoutEffect(() => {
    if (start !== shown.current.start && (scrollTop > 0 || hadSkipped.current))
      scroller.current!.scrollTop = scrollTop + (shown.current.start - start) * rowHeight;
    shown.current.start = start;
    hadSkipped.current = skipped > 0;
    measure();
  }, [rows]);
  useEffect(() => {
    const observer = new ResizeObserver(measure);
    observer.observe(scroller.current!);
    return () => observer.disconnect();
  }, []);

  const first = Math.max(0, Math.min(top - start, rows.length - 1));
  useEffect(() => {
    if (hasOlder(results) && first + visible + PREFETCH_ROWS >= rows.length) onEdge('older');
    else if (skipped > 0 && first < PREFETCH_ROWS) onEdge('newer');
  });

  const from = Math.max(0, first - OVERSCAN_ROWS);
  const near = rows.slice(from, first + visible + OVERSCAN_ROWS);
  // The table has one row in the tab order; the arrow keys move it.
  const tabStop = near.some(({ version }) => version === active) ? active : rows[first]?.version;
  useLayoutEffect(() => {
    if (!shown.current.shouldFocus || tabStop !== active) return;
    shown.current.shouldFocus = false;
    focusRow(active);
  });

  // Closing the detail panel would otherwise leave the focus on the body.
  const wasSelected = useRef(selected);
  useLayoutEffect(() => {
    if (wasSelected.current !== undefined && selected === undefined) focusRow(tabStop);
    wasSelected.current = selected;
  }, [selected]);

  function focusRow(version: number | undefined): void {
    scroller.current!.querySelector<HTMLElement>(`tr[data-version="${version ?? ''}"] .open`)?.focus();
  }

  function onKeyDown(key: KeyboardEvent): void {
    const page = Math.max(1, visible - 2);
    const steps = {
      ArrowDown: 1,
      ArrowUp: -1,
      PageDown: page,
      PageUp: -page,
      End: Infinity,
      Home: -Infinity,
    };
    const step = (steps as Partial<Record<string, number>>)[key.key];
    if (step === undefined) return;
    key.preventDefault();
    const at = rows.findIndex(({ version }) => version === tabStop);
    const to = Math.max(0, Math.min(rows.length - 1, at + step));
    if (to < first || to > first + page)
      scroller.current!.scrollTop = (to < first ? to : to - page) * rowHeight;
    shown.current.shouldFocus = true;
    setActive(rows[to]!.version);
    measure();
  }

  const spacer = (length: number) => (
    <tr class="spacer" aria-hidden="true">
      <td style={{ height: `${length * rowHeight}px` }} />
    </tr>
  );
  return (
    <div class="panel rows" ref={scroller} onScroll={measure}>
      <table
        style={{ '--values': `${widths.reduce((sum, width) => sum + width + 3, 0)}ch` }}
        aria-label="Events"
        aria-rowcount={scan.next && !results.quick?.isCounted ? -1 : count + 1}
      >
        <thead>
          <tr aria-rowindex={1}>
            <TimeHeader />
            {columns.map((column, i) => (
              <th key={column} class="value" title={titleOf(column)} style={{ width: `${widths[i]! + 3}ch` }}>
                {titleOf(column)}
              </th>
            ))}

            <th class="payload">Message</th>
          </tr>
        </thead>
        <tbody onKeyDown={onKeyDown}>
          {spacer(from)}
          {near.map((event, i) => (
            <Row
              key={event.version}

              event={event}
              index={skipped + from + i + 2}

              tabIndex={event.version === tabStop ? 0 : -1}
              onFocus={setActive}
            />
          ))}
          {spacer(rows.length - from - near.length)}
        </tbody>
      </table>
      {hasOlder(results) && <p class="more quiet">Older events load as you scroll</p>}
      {query.sort && rows.length < count && (
        <p class="more quiet">To see further events in this order, narrow the time range</p>
      )}
    </div>
  );
}

/** What each order is called, and which one a click selects. */
const ORDERS = {
  log: { state: undefined, arrow: '↕', next: 'desc', action: 'Sort by time, latest first' },
  desc: { state: 'descending', arrow: '↓', next: 'asc', action: 'Sort by time, earliest first' },
  asc: { state: 'ascending', arrow: '↑', next: undefined, action: 'Show in log order' },
} as const;

function TimeHeader() {
  const { query, utc, search, navigate } = useExplorer();
  const { state, arrow, next, action } = ORDERS[query.sort ?? 'log'];
  const [zone, other] = useMemo(() => [zoneName(utc), utc ? 'local time' : 'UTC'], [utc]);
  return (
    <th class="time" aria-sort={state}>
      <div>
        <button type="button" title={action} onClick={() => search({ sort: next })}>
          Time <span aria-hidden="true">{arrow}</span>
        </button>
        <button
          type="button"
          class="link ellipsis"
          title={`${zone}. Switch to ${other}`}
          onClick={() => navigate({ utc: !utc })}
        >
          {zone}
        </button>
      </div>
    </th>
  );
}

interface RowProps {
  readonly event: Match;
  readonly index: number;
  readonly tabIndex: number;
  readonly onFocus: (version: number) => void;
}

function Row({ event, index, tabIndex, onFocus }: RowProps) {
  const { columns, utc, names, event: selected, navigate } = useExplorer();
  const { version, eventTime, payload } = event;
  // Defined only if the payload is gone.
  const action = names?.actionOf(event);
  const cells = useMemo(() => {
    function fieldsOf(name: string) {
      if (name === 'action' && action !== undefined) return [{ name, value: action }];
      return cellFields(event, name).map((field, i) =>
        names && i < VALUES_MAX ? preferHostName(names, event, field) : field,
      );
    }
    return columns.map(fieldsOf);
  }, [event, columns.join('\n'), names?.revision]);
  const actorAt = action === undefined ? -1 : columns.indexOf('actor.name');
  const timestamp = formatTimestamp(eventTime, utc);
  return (
    <tr
      data-version={version}
      data-payload={payload}
      aria-rowindex={index}
      aria-current={version === selected || undefined}
      onFocusIn={() => onFocus(version)}
      onClick={() => navigate({ event: version })}
    >
      <td class="time">
        <button
          type="button"
          class="open"
          tabIndex={tabIndex}
          aria-label={`${timestamp}, open event ${version}`}
        >
          {timestamp}
        </button>
      </td>
      {cells.map((values, i) => (
        <td
          key={columns[i]}
          class="value"
          data-missing={i === 0 && i !== actorAt ? MISSING[payload] : undefined}
        >
          <div>
            {i === actorAt && <span class="quiet">({payload})</span>}
            {isUnknown(event, columns[i]!) && <span class="quiet">(unknown)</span>}
            {values.slice(0, VALUES_MAX).map((field) => (
              <Value key={field.value} {...field} chars={VALUE_CHARS} tabIndex={tabIndex} />
            ))}
            {values.length > VALUES_MAX && <span class="quiet">+{values.length - VALUES_MAX}</span>}
          </div>
        </td>
      ))}
      <td class="payload">
        {lacksLabels(event) && <span class="badge">Label names missing</span>}
        {event.kind !== KIND.client && event.writer !== '' && <span class="badge">By {event.writer}</span>}
        {action !== undefined && !columns.includes('action') && (
          <bdi>
            ({payload}) {names?.titles().get(action)}{' '}
          </bdi>
        )}
        <MessageLine event={event} />
      </td>
    </tr>
  );
}
