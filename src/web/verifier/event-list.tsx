// The events of a file as the viewer lists them: when, who did what, and to what. Names come only
// from the events, and times are in UTC, so that everyone who repeats a check reads the same.
import { useMemo, useState } from 'preact/hooks';
import { messageOf } from '../../client/display/message.ts';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { type LoggedEvent } from '../../verify/logged-event.ts';
import { Content } from '../console/content.tsx';
import { formatNumber } from '../console/format.ts';
import { activityOf, inWords, labelOf, type Activity } from '../explorer/trail/activity.ts';
import { formatChange } from '../explorer/trail/changes.ts';
import { eventTable } from './event-table.ts';

const FIRST_ROWS = 20;
const VALUE_CHARS = 200;
const DETAILS_MAX = 3;
const TITLES = ['Time', 'Person', 'Action', 'Target', 'Details'];

interface ListedEvent {
  readonly event: LoggedEvent;
  /** What the verifier says about the event. Shown apart, so that an event cannot imitate it. */
  readonly note?: string;
}

/** `total` also counts the events that were too many to keep. */
export function EventList({
  events,
  total,
}: {
  readonly events: readonly ListedEvent[];
  readonly total: number;
}) {
  const [limit, setLimit] = useState(FIRST_ROWS);
  const listed = events.slice(0, limit);
  return (
    <>
      {listed.length > 0 && (
        <table class="verifier-events">
          <thead>
            <tr>
              {TITLES.map((title) => (
                <th key={title}>{title}</th>
              ))}
            </tr>
          </thead>
          {listed.map((one, i) => (
            <Row key={i} {...one} />
          ))}
        </table>
      )}
      {total > listed.length && (
        <p class="quiet">
          Showing {formatNumber(listed.length)} of {formatNumber(total)}.{' '}
          {events.length > limit && (
            <button type="button" onClick={() => setLimit(5 * limit)}>
              Show more
            </button>
          )}
        </p>
      )}
    </>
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
