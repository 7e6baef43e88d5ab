// Extensions keep the events from before a raise of the lifetime beyond the expiry in their
// headers. See "Retention and erasure" in docs/reference/spec.md.
import { invalid, readFields, readList, readNumber } from './codec.ts';
import { type Extension, type LoggedExtension, type LoggedPolicy } from './log-view.ts';

export const EXTENSIONS_MAX = 16;

/** Validates `extensions`. Each later one covers more versions, and ends sooner. */
export function readExtensions(json: unknown, keepUntil: unknown): LoggedExtension[] {
  const extensions = readList(json, 'extensions', EXTENSIONS_MAX).map((item) => {
    const { before, until } = readFields(item, 'an extension');
    return {
      ...(before !== undefined && { before: readNumber(before, 'before') }),
      until: readNumber(until, 'until'),
    };
  });
  const [first, ...later] = extensions;
  if (first === undefined || first.until !== keepUntil)
    throw invalid('extensions', 'must begin with one that ends at keepUntil');
  const follows = ({ before = Infinity, until }: LoggedExtension, previous: LoggedExtension) =>
    before > (previous.before ?? Infinity) && until < previous.until;
  if (!later.every((one, at) => follows(one, extensions[at]!)))
    throw invalid('extensions', 'must ascend by before, and descend by until');
  return extensions;
}

export type ExtendingPolicy = Pick<LoggedPolicy, 'version' | 'keepUntil' | 'extensions'>;

/** What a policy extends. Without `extensions`, its `keepUntil` covers later events too. */
export function extensionsOf({ version, keepUntil, extensions }: ExtendingPolicy): Extension[] {
  if (extensions) return extensions.map(({ before = version, until }) => ({ before, until }));
  return keepUntil === undefined ? [] : [{ before: Infinity, until: keepUntil }];
}

/** The time until which a policy extends the event at `version`, or 0. */
export function extendedUntil(policy: ExtendingPolicy, version: number): number {
  return extensionsOf(policy).find(({ before }) => version < before)?.until ?? 0;
}

/** True if `kept` keeps every event at least as long as `wanted` does, less the tolerance. */
export function keepsAll(kept: readonly Extension[], wanted: readonly Extension[], toleranceMs = 0): boolean {
  return wanted.every(({ before, until }) =>
    kept.some((one) => one.before >= before && one.until + toleranceMs >= until),
  );
}

/** True if `next` ends the extension of some logged event sooner than `previous` did. */
export function shortens(
  previous: ExtendingPolicy | undefined,
  next: ExtendingPolicy & Pick<LoggedPolicy, 'time'>,
): boolean {
  const running = (previous ? extensionsOf(previous) : [])
    .filter(({ until }) => until > next.time)
    .map(({ before, until }) => ({ before: Math.min(before, next.version), until }));
  return !keepsAll(extensionsOf(next), running);
}
