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
