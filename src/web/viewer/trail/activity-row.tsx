// An event as the viewer lists it: when, who did what, and to what.
import { useMemo } from 'preact/hooks';
import { type Match } from '../../../core/search/verify/match.ts';
import { MISSING } from '../../shared/content.tsx';
import { useExplorer } from '../../explorer/context.tsx';
import { MessageLine } from '../../explorer/fields/message-line.tsx';
import { messageOf, type Field } from '../../../client/display/message.ts';
import { Marked } from '../../explorer/fields/value.tsx';
import { Named, useNames } from '../names/named.tsx';
import { UNFILTERED } from '../../explorer/query.ts';
import { OpenButton, type CellsProps } from '../../explorer/table.tsx';
import {
  activityOf,
  inWords,
  isUserAgent,
  labelOf,
  type Activity,
  type Party,
} from '../../shared/activity/activity.ts';
import { formatSide, pathOf, type Change } from '../../shared/activity/changes.ts';
import { historyOf } from './filters.ts';
import { formatLocal } from '../../shared/time.ts';

const VALUE_CHARS = 200;
const DETAILS_MAX = 2;

/**
 * The activity of a row. An erased or expired event keeps its action, if the host lists that
 * action, and an erased one also its listed actors.
 */
export function useActivity(event: Match): Activity {
  const names = useNames();
  const value = names?.actionOf(event);
  const activity = { ...useMemo(() => activityOf(event), [event]), ...names?.actorsOf(event) };
  return value === undefined ? activity : { ...activity, action: { name: 'action', value } };
}

function PartyName({ party: { name, value, displayName } }: { readonly party: Party }) {
  const hosted = useNames()?.nameOf(value);
  const id = <Marked name={name} value={value} chars={VALUE_CHARS} />;
  const own = displayName && (
    <Marked name={name.replace(/id$/, 'name')} value={displayName} chars={VALUE_CHARS} />
  );
  return (
    <Named caption={hosted} fallback={own}>
      {id}
    </Named>
  );
}

/** Leads to the whole history of an actor or target, whatever the filters were. */
export function PartyLink({ party, tabIndex }: { readonly party: Party; readonly tabIndex?: number }) {
  const { search } = useExplorer();
  function showHistory(click: MouseEvent): void {
    // Otherwise the click would reach the row, which opens its event.
    click.stopPropagation();
    search({ ...UNFILTERED, text: historyOf(party) });
  }
  return (
    <button type="button" class="party" title="Show history" tabIndex={tabIndex} onClick={showHistory}>
      <PartyName party={party} />
    </button>
  );
}

function OnBehalfOf({ party }: { readonly party: Party }) {
  return (
    <span class="on-behalf">
      {' on behalf of '}
      <PartyName party={party} />
    </span>
  );
}

export function ChangeText({
  change,
  chars = Infinity,
}: {
  readonly change: Change;
  readonly chars?: number;
}) {
  const side = (name: 'from' | 'to') => (
    <Marked name={pathOf(change, name)} value={formatSide(change[name])} chars={chars} />
  );
  return (
    <>
      <Marked value={change.field} chars={chars} />: {side('from')} → {side('to')}
    </>
  );
}

export function ActionName({ action }: { readonly action: Field }) {
  const hosted = useNames()?.titles().get(action.value);
  const words = inWords(action.value.slice(0, VALUE_CHARS));
  return (
    <Named caption={hosted} fallback={words.toLowerCase() !== action.value.toLowerCase() && words}>
      <Marked {...action} chars={VALUE_CHARS} />
    </Named>
  );
}

export function Failure({ failure, isOutcomeUnknown }: Pick<Activity, 'failure' | 'isOutcomeUnknown'>) {
  if (isOutcomeUnknown) return <span class="unknown-outcome">Outcome unknown</span>;
  return failure === undefined ? null : (
    <bdi class="failure ellipsis">{inWords(failure.slice(0, VALUE_CHARS))}</bdi>
  );
}

/** Describes an event that names no action, in place of the action. */
function Description({ event }: { readonly event: Match }) {
  return event.payload ? <MessageLine event={event} /> : <span class="quiet">Details are not available</span>;
}

export const ACTIVITY_HEAD = (
  <>
    <th class="who">Person</th>
    <th class="what">Action</th>
    <th class="target">Target</th>
    <th class="extra">Details</th>
  </>
);

export function ActivityCells({ event, tabIndex }: CellsProps) {
  const { utc, highlight } = useExplorer();
  const { actor, onBehalfOf, action, targets, failure, isOutcomeUnknown, origin, changes, details } =
    useActivity(event);
  const { version, eventTime, payloadStatus } = event;
  const extra = useMemo(() => {
    const fields = [...details, ...origin].filter(({ value }) => value !== 'success');
    return messageOf(fields, ['targets.name'], highlight).slice(0, Math.max(0, DETAILS_MAX - changes.length));
  }, [event, highlight]);
  const missing = payloadStatus in MISSING && (
    <span class={`badge ${payloadStatus}`}>{MISSING[payloadStatus]}</span>
  );
  const date = formatLocal(eventTime, 'date', utc);
  const time = formatLocal(eventTime, 'time', utc);
  return (
    <>
      <td class="when">
        <OpenButton version={version} time={`${date} ${time}`} tabIndex={tabIndex}>
          {date} <span class="quiet">{time}</span>
        </OpenButton>
      </td>
      <td class="who">
        {actor ? <PartyLink party={actor} tabIndex={tabIndex} /> : missing}
        {onBehalfOf && <OnBehalfOf party={onBehalfOf} />}
      </td>
      <td class="what" colSpan={action ? 1 : 2}>
        <div>
          {action ? <ActionName action={action} /> : <Description event={event} />}
          <Failure failure={failure} isOutcomeUnknown={isOutcomeUnknown} />
        </div>
      </td>
      {action && (
        <td class="target">
          {actor && missing}
          {targets[0] && (
            <div>
              <PartyLink party={targets[0]} tabIndex={tabIndex} />
              {targets.length > 1 && <span class="quiet">+{targets.length - 1}</span>}
            </div>
          )}
        </td>
      )}
      <td class="extra">
        {changes.slice(0, DETAILS_MAX).map((change, i) => (
          <p key={i} class="change ellipsis">
            <ChangeText change={change} chars={VALUE_CHARS} />
            {i === DETAILS_MAX - 1 &&
              changes.length > DETAILS_MAX &&
              ` (${changes.length - DETAILS_MAX} more)`}
          </p>
        ))}
        {action &&
          extra.map((field, i) => (
            <p key={i} class={isUserAgent(field) ? 'user-agent ellipsis' : 'ellipsis'}>
              <bdi>{labelOf(field.name)}</bdi>: <Marked {...field} chars={VALUE_CHARS} />
            </p>
          ))}
      </td>
    </>
  );
}

/** An activity as one line of a list, such as the list of surrounding events. */
export function ActivityLine({ event }: { readonly event: Match }) {
  const { utc } = useExplorer();
  const { actor, onBehalfOf, action, targets, failure, isOutcomeUnknown } = useActivity(event);
  return (
    <>
      <small class="quiet">
        {formatLocal(event.eventTime, 'full', utc)}{' '}
        <Failure failure={failure} isOutcomeUnknown={isOutcomeUnknown} />
      </small>
      <span class="activity-line">
        {actor ? <PartyName party={actor} /> : <span>{MISSING[event.payloadStatus]}</span>}
        {action ? <ActionName action={action} /> : <Description event={event} />}
        {targets[0] && <PartyName party={targets[0]} />}
      </span>
      {onBehalfOf && <OnBehalfOf party={onBehalfOf} />}
    </>
  );
}
