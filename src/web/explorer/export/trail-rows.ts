// Reads a search's events as activities, for a CSV file. This runs in the worker. The page adds the
// names, because only it can ask for them.
import { type ReadClient } from '../../../client/client.ts';
import { type SearchStatus } from '../../../client/search/api.ts';
import { type Match } from '../../../core/search/verify/match.ts';
import { CSV_TIMES, formatCsvRow } from '../../../core/search/csv.ts';
import { searchOptionsOf, type ExplorerQuery } from '../query.ts';
import {
  activityOf,
  inWords,
  labelOf,
  OUTCOME_FIELDS,
  type Activity,
} from '../../shared/activity/activity.ts';
import { formatChange } from '../../shared/activity/changes.ts';
import { checkSize, type Control } from './exports.ts';

interface TrailRow
  extends
    Pick<Activity, 'actor' | 'onBehalfOf' | 'targets'>,
    Pick<Match, 'eventTime' | 'payloadStatus' | 'labelDigests' | 'givenLabelCount' | 'expiresAt'> {
  /** False without a payload, where `eventTime` is only the time of recording. */
  readonly hasOwnTime: boolean;
  readonly action: string | undefined;
  /** The cells of `LOGGED_COLUMNS`, formatted as the end of a line. */
  readonly logged: string;
}

export interface TrailRows {
  readonly query: ExplorerQuery;
  readonly rows: readonly TrailRow[];
  readonly status: SearchStatus;
}

export const LOGGED_COLUMNS = [
  'Outcome',
  'Details',
  CSV_TIMES.event,
  CSV_TIMES.log,
  'Version',
  'Payload status',
  'Payload',
];

export async function readTrailRows(
  client: ReadClient,
  query: ExplorerQuery,
  control: Control = {},
): Promise<TrailRows> {
  const search = client.search(query.text, { ...searchOptionsOf(query), ...control });
  const rows: TrailRow[] = [];
  let chars = 0;
  for await (const event of search) {
    const row = rowOf(event);
    rows.push(row);
    chars += row.logged.length;
    checkSize(chars);
  }
  control.signal?.throwIfAborted();
  return { query, rows, status: search.status };
}

function rowOf(event: Match): TrailRow {
  const { version, time, eventTime, labelDigests, givenLabelCount, expiresAt, payloadStatus, text } = event;
  const {
    actor,
    onBehalfOf,
    action,
    targets,
    failure,
    otherOutcome,
    isOutcomeUnknown,
    origin,
    changes,
    details,
  } = activityOf(event);
  // A failed attempt must not read like a success.
  const outcome =
    failure ?? otherOutcome?.value ?? details.find(({ name }) => OUTCOME_FIELDS.includes(name))?.value;
  const facts = [...details, ...origin]
    .filter(({ name }) => name !== 'outcome')
    .map(({ name, value }) => `${labelOf(name)}: ${value}`);
  const logged = formatCsvRow([
    isOutcomeUnknown ? 'Unknown' : outcome && inWords(outcome),
    [...changes.map(formatChange), ...facts].join('; '),
    event.payload && new Date(eventTime).toJSON(),
    new Date(time).toJSON(),
    version,
    payloadStatus,
    text,
  ]);
  return {
    eventTime,
    hasOwnTime: Boolean(event.payload),
    actor,
    onBehalfOf,
    action: action?.value,
    targets,
    logged,
    payloadStatus,
    givenLabelCount,
    expiresAt,
    ...(labelDigests && { labelDigests }),
  };
}
