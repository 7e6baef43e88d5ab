// Names the files that the pages save, so that a folder of them shows whose each is, and from when.
import { formatTimestamp } from './time.ts';

/** Keeps a name within 255 bytes, even if each character of the tenant takes three. */
const TENANT_CHARS = 40;

/** Adds the tenant, if there is one, and the reader's date to `name`, before its extensions. */
export function downloadName(name: string, tenant: string | null | undefined, now: number): string {
  const [subject, ...extensions] = name.split('.');
  const words = tenant?.slice(0, TENANT_CHARS).match(/[\p{L}\p{M}\p{N}_]+/gu) ?? [];
  const day = formatTimestamp(now, false).slice(0, 10);
  return [[subject, ...words, day].join('-'), ...extensions].join('.');
}

interface Period {
  /** Inclusive bounds, in Unix milliseconds. */
  readonly since: number | undefined;
  readonly until: number | undefined;
}

/** Adds a period to `name`, before its extensions. A bound within a day also has its time. */
export function nameWithPeriod(name: string, { since, until }: Period, utc: boolean): string {
  function format(time: number, outside: number): string {
    const text = formatTimestamp(time, utc);
    const day = text.slice(0, 10);
    const isWithinDay = formatTimestamp(outside, utc).startsWith(day);
    return isWithinDay ? `${day}T${text.slice(11, 16).replace(':', '')}` : day;
  }
  const from = since === undefined ? [] : ['from', format(since, since - 1)];
  const to = until === undefined ? [] : ['to', format(until, until + 1)];
  const zone = utc && from.length + to.length > 0 ? ['UTC'] : [];
  const [subject, ...extensions] = name.split('.');
  return [[subject, ...from, ...to, ...zone].join('-'), ...extensions].join('.');
}
