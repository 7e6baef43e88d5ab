// The events of a file as the viewer lists them: when, who did what, and to what. Names come only
// from the events, and times are in UTC, so that everyone who repeats a check reads the same.
import { useMemo, useState } from 'preact/hooks';
import { messageOf } from '../../client/display/message.ts';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { type LoggedEvent } from '../../core/verify/logged-event.ts';
import { firstBatch } from '../../core/verify/saved/exports/differences.ts';
import { fieldOf, onSubmit } from '../shared/components.tsx';
import { Content } from '../shared/content.tsx';
import { formatNumber, sentence } from '../shared/format.ts';
import { useQuery } from '../shared/hooks.tsx';
import { activityOf, inWords, labelOf, type Activity } from '../shared/activity/activity.ts';
import { formatChange } from '../shared/activity/changes.ts';
import { type EventSection } from './comparison/describe.ts';
import { eventTable } from './event-table.ts';

const PAGE_ROWS = 20;
const VALUE_CHARS = 200;
const DETAILS_MAX = 3;
const TITLES = ['Time', 'Person', 'Action', 'Target', 'Details'];

interface ListedEvent {
  readonly event: LoggedEvent;
  /** What the verifier says about the event. Shown apart, so that an event cannot imitate it. */
  readonly note?: string;
}

/** Events that are all in memory. */
export function EventList({ events }: { readonly events: readonly ListedEvent[] }) {
  const [limit, setLimit] = useState(PAGE_ROWS);
  return (
    <>
      <EventTable events={events.slice(0, limit)} />
      {events.length > limit && (
        <p class="quiet">
          Showing {formatNumber(limit)} of {formatNumber(events.length)}.{' '}
          <button type="button" onClick={() => setLimit(5 * limit)}>
            Show more
          </button>
        </p>
      )}
    </>
  );
}

/** Any number of events, page by page. One batch is in memory, and the others stay in the files. */
export function EventPages({ count, events, readFrom }: EventSection) {
  // The positions of the first event on the page, and of the first one in memory.
  const [{ start, batchStart }, setPosition] = useState({ start: 0, batchStart: 0 });
  const { value, error } = useQuery(() => firstBatch(readFrom(batchStart)), [readFrom, batchStart], {
    retries: false,
  });
  const batch = value ?? events.slice(batchStart);
  const page = batch.slice(start - batchStart, start - batchStart + PAGE_ROWS);
  const end = start + page.length;
  function goTo(position: number): void {
    const isInBatch = position >= batchStart && position < batchStart + batch.length;
    setPosition({ start: position, batchStart: isInBatch ? batchStart : position });
  }
  return (
    <>
      {count > page.length && (
        <form class="verifier-pages" onSubmit={onSubmit((form) => goTo(Number(fieldOf(form, 'row')) - 1))}>
          <span class="quiet">
            {page.length > 0
              ? `${formatNumber(start + 1)} to ${formatNumber(end)} of ${formatNumber(count)}`
              : !error && 'Reading the files…'}
          </span>
          <button type="button" disabled={start === 0} onClick={() => goTo(Math.max(0, start - PAGE_ROWS))}>
            Previous
          </button>
          <button type="button" disabled={end === count} onClick={() => goTo(end)}>
            Next
          </button>
          <input
            name="row"
            type="number"
            min={1}
            max={count}
            required
            aria-label="Go to row"
            placeholder="Row"
          />
          <button type="submit">Go</button>
        </form>
      )}
      {error && (
        <p class="verifier-invalid">
          {sentence(error.message)} {error.hint}
        </p>
      )}
      {page.length > 0 && <EventTable key={start} events={page} />}
    </>
  );
}

function EventTable({ events }: { readonly events: readonly ListedEvent[] }) {
  return (
    <table class="verifier-events">
      <thead>
        <tr>
          {TITLES.map((title) => (
            <th key={title}>{title}</th>
          ))}
        </tr>
      </thead>
      {events.map((one, i) => (
        <Row key={i} {...one} />
      ))}
    </table>
  );
}

function Row({ event, note }: ListedEvent) {
  const { cells, heading, payload } = useMemo(() => eventTable([event]).rows[0]!, [event]);
  const activity = useMemo(() => activityOf(event), [event]);
  const isClientEvent = event.kind === KIND.client;
  return (
    <tbody>
      <tr>
        <td>{cells[0]}</td>
        {isClientEvent && event.payload && activity.action ? (
          <ActivityCells {...activity} action={activity.action} />
        ) : (
          <td colSpan={TITLES.length - 1}>
            <Content event={isClientEvent ? event : { ...event, text: cells.at(-1) }} chars={VALUE_CHARS} />
          </td>
        )}
      </tr>
      <tr>
        <td colSpan={TITLES.length} class="quiet">
          {note}
          <details>
            <summary>Full record</summary>
            <p>{heading}</p>
            {payload !== '' && <pre>{payload}</pre>}
          </details>
        </td>
      </tr>
    </tbody>
  );
}

const shown = (text: string): string =>
  revealControls(text.length > VALUE_CHARS ? `${text.slice(0, VALUE_CHARS)}…` : text);

function ActivityCells({
  actor,
  onBehalfOf,
  action,
  targets,
  failure,
  changes,
  details,
  origin,
}: Activity & { readonly action: object }) {
  const fields = messageOf([...details, ...origin], [], () => []);
  const facts = [
    ...changes.map(formatChange),
    ...fields.map(({ name, value }) => `${labelOf(name)}: ${value}`),
  ];
  return (
    <>
      <td>
        {actor && <Name {...actor} />}
        {onBehalfOf && (
          <>
            <span class="quiet">on behalf of</span>
            <Name {...onBehalfOf} />
          </>
        )}
      </td>
      <td>
        <Name value={action.value} displayName={inWords(action.value.slice(0, VALUE_CHARS))} />
        {failure !== undefined && (
          <bdi class="verifier-invalid">{inWords(failure.slice(0, VALUE_CHARS))}</bdi>
        )}
      </td>
      <td>
        {targets[0] && <Name {...targets[0]} />}
        {targets.length > 1 && <span class="quiet">and {targets.length - 1} more</span>}
      </td>
      <td>
        {facts.slice(0, DETAILS_MAX).map((fact, i) => (
          <bdi key={i}>{shown(fact)}</bdi>
        ))}
      </td>
    </>
  );
}

function Name({
  value,
  displayName = value,
}: {
  readonly value: string;
  readonly displayName?: string | undefined;
}) {
  return (
    <>
      <bdi>{shown(displayName)}</bdi>
      {displayName !== value && <bdi class="quiet">{shown(value)}</bdi>}
    </>
  );
}
