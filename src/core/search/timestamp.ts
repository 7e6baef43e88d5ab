// Reads the time that an event states. These formats decide search results, but never a label:
// labels know only RFC 3339, and mark every other value as unindexed.
import { parseTimestamp } from '../protocol/label-rules/derive.ts';
import { selectPointer, type JsonDocument } from './document.ts';

/** The members that usually hold an event's time, as reference tokens, in order of preference. */
const TIME_POINTERS: readonly (readonly string[])[] = [
  '@timestamp',
  'timestamp',
  'time',
  'eventTime',
  'occurredAt',
  'timeUnixNano',
  'observedTimeUnixNano',
  'requestReceivedTimestamp',
  'published',
  'ts',
  'date',
  'created_at',
  'CreationTime', // Microsoft 365
  'id/time', // Google Workspace
  'activityDateTime', // Entra ID
  'createdDateTime',
  'eventTimestamp', // Azure
  'TimeGenerated',
  'TimeCreated', // Windows
  'UtcTime',
  'EventTime',
  'EventDate', // Salesforce
  'date_create', // Slack
  '__REALTIME_TIMESTAMP', // journald
  '_time',
  'Timestamp',
  'event_time',
  'occurred_at',
  'createdAt',
].map((pointer) => pointer.split('/'));
const TIME_MEMBERS = new Set<string | number>(TIME_POINTERS.map(([name]) => name!));

const MONTHS = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];
const DAY_MS = 86_400_000;
/**
 * How far a syslog time may be ahead of the log time, to allow for the writer's time zone and
 * clock.
 */
const SYSLOG_LEAD_MS = 2 * DAY_MS;
const LEAP_YEAR_GAP_MAX = 8;
/** How far into a text to look for a timestamp. */
const HEAD_CHARS = 1_024;

const MONTH = `(?<month>${MONTHS.join('|')})`;
const CLOCK = String.raw`(?<clock>\d\d:\d\d:\d\d)(?:[.,](?<fraction>\d+))?`;
const ZONE = String.raw`(?:[Zz]| UTC| GMT|(?<offset> ?[+-]\d\d:?\d\d|[+-]\d\d))?`;
const COMMON_LOG = String.raw`(?<day>\d\d)/${MONTH}/(?<year>\d{4}):${CLOCK}${ZONE}`;
const FORMATS = [
  String.raw`(?<year>\d{4})-(?<month>\d\d)-(?<day>\d\d)[Tt ]${CLOCK}${ZONE}`,
  // Ten digits are the seconds since September 2001, so the length determines the unit.
  String.raw`(?<seconds>[1-9]\d{9})(?:(?<milliseconds>\d{3})(?:\d{3}){0,2})?(?:\.(?<fraction>\d+))?`,
  COMMON_LOG,
  String.raw`[A-Z][a-z]{2} ${MONTH} {1,2}(?<day>\d\d?) ${CLOCK} (?<year>\d{4})`,
  String.raw`${MONTH} {1,2}(?<day>\d\d?) ${CLOCK}`,
];
/**
 * Matches valid UTC times in the format that `Date.parse` must support, which it reads several
 * times faster. February 29 is left to the general parser.
 */
const USUAL_FORMAT =
  /^\d{4}-(?!02-29|02-30|(?:0[2469]|11)-31)(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])T(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d{3})?Z$/;
const AS_VALUE = FORMATS.map((format) => new RegExp(`^${format}$`));
const IN_TEXT = [
  // A syslog priority or a bracket may come first.
  ...FORMATS.map((format) => new RegExp(String.raw`^(?:<\d{1,3}>(?:1 )?|\[)?${format}(?!\w)`)),
  new RegExp(String.raw`^.*?\[${COMMON_LOG}\]`),
];

/**
 * Parses a timestamp, or returns undefined. `logTime` supplies a missing year, unless it is NaN.
 */
export function readTimestamp(value: string, logTime = NaN): number | undefined {
  return USUAL_FORMAT.test(value) ? Date.parse(value) : firstTime(AS_VALUE, value, logTime);
}

/** True for a syslog time, whose year depends on the log time. */
export function lacksYear(value: string): boolean {
  return AS_VALUE.at(-1)!.test(value);
}

/** The first and last millisecond of a UTC day, or of a timestamp, whose seconds are optional. */
export function readPeriod(text: string, logTime = NaN): readonly [first: number, last: number] | undefined {
  const isDay = /^\d{4}-\d\d-\d\d$/.test(text);
  const full = isDay ? `${text}T00:00:00` : text.replace(/^[\d-]{10}[Tt ]\d\d:\d\d(?!:)/, '$&:00');
  const time = readTimestamp(full, logTime);
  return time === undefined ? undefined : [time, isDay ? time + DAY_MS - 1 : time];
}

/** The time at the start of a text, or in the brackets of a web server's line. */
export function timeOfText(text: string, logTime: number): number | undefined {
  return firstTime(IN_TEXT, text.slice(0, HEAD_CHARS), logTime);
}

/** The time in the first of the usual members that has a readable one. */
export function timeOfMembers(nodes: JsonDocument, logTime: number): number | undefined {
  const present: (string | number)[] = [];
  for (let i = 1; i < nodes.length; i = nodes[i]!.end)
    if (TIME_MEMBERS.has(nodes[i]!.key)) present.push(nodes[i]!.key);
  for (const tokens of TIME_POINTERS)
    for (const position of present.includes(tokens[0]!) ? selectPointer(nodes, tokens) : []) {
      const time = readTimestamp(nodes[position]!.text!, logTime);
      // Programs write 1970 or the year 1 for a time that is not set.
      if (time !== undefined && time > 0) return time;
    }
  return undefined;
}

function firstTime(formats: readonly RegExp[], text: string, logTime: number): number | undefined {
  for (const format of formats) {
    const parts = format.exec(text)?.groups;
    const time = parts && timeOfParts(parts, logTime);
    if (time !== undefined) return time;
  }
  return undefined;
}

function timeOfParts(parts: Partial<Record<string, string>>, logTime: number): number | undefined {
  const { seconds, milliseconds, year, month = '', day = '', clock = '', fraction = '0', offset } = parts;
  if (seconds !== undefined) return Number(seconds + (milliseconds ?? fraction.slice(0, 3).padEnd(3, '0')));
  const monthNumber = MONTHS.includes(month) ? String(MONTHS.indexOf(month) + 1).padStart(2, '0') : month;
  const digits = offset?.replace(/[ :]/g, '').padEnd(5, '0');
  const zone = digits === undefined ? 'Z' : `${digits.slice(0, 3)}:${digits.slice(3)}`;
  const inYear = (one: string | number) =>
    parseTimestamp(`${one}-${monthNumber}-${day.padStart(2, '0')}T${clock}.${fraction}${zone}`);
  if (year !== undefined) return inYear(year);
  const latest = logTime + SYSLOG_LEAD_MS;
  for (let age = 0; age <= LEAP_YEAR_GAP_MAX; age++) {
    const time = inYear(new Date(latest).getUTCFullYear() - age);
    if (time !== undefined && time <= latest) return time;
  }
  return undefined;
}
