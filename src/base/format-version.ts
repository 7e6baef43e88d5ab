// The version of everything that nodes store and exchange. A release supports exactly one.
import { fieldOf } from './json.ts';
import { QedError } from './errors.ts';

export const FORMAT_VERSION = 2;

export function formatTag(kind: 'store' | 'node' | 'etcd' | 'peer'): string {
  return `qed ${kind} v${FORMAT_VERSION}`;
}

/** Throws if `value.format` is the tag of another version. The caller validates everything else. */
export function checkFormat(value: unknown, subject: string): void {
  const tag = fieldOf(value, 'format');
  const found = typeof tag === 'string' ? /^qed \w+ v(\d{1,9})$/.exec(tag)?.[1] : undefined;
  if (found === undefined || Number(found) === FORMAT_VERSION) return;
  throw new QedError(
    'node-mismatch',
    `${subject} has format ${found}, but format ${FORMAT_VERSION} is required`,
    { hint: 'Run a release with the format of the log on every node. Formats are not converted.' },
  );
}
