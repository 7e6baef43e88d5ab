// Erases the payloads of a label. The log is the only state, so another run erases what remains.
import { errorTable, QedError } from '../../src/base/errors.ts';
import { decideVerdict, type CheckResult, type ScopedVerdict, type Verdict } from '../../src/base/verdict.ts';
import { type Client } from '../../src/client/client.ts';
import { type LoggedEvent } from '../../src/verify/logged-event.ts';
import { type TenantOption } from '../../src/client/session.ts';
import { kindOfChainName } from '../../src/protocol/entry-kinds.ts';
import {
  ERASURE_RANGES_MAX,
  ERASURE_VERSIONS_MAX,
  type VersionRange,
} from '../../src/protocol/system-events/erasure.ts';
import { unindexedLabel, UNPARSED_LABEL } from '../../src/protocol/label-rules/derive.ts';
import { rulesEvent } from '../../src/protocol/system-events/label-rules.ts';
import { fieldTerm, quote } from '../../src/search/parse.ts';
import { readSettingHistory } from '../client/setting-history.ts';
import { readPolicies } from '../retention/retention-policies.ts';

export type Ranges = readonly VersionRange[];

interface Submitted {
  readonly archived: boolean | null;
  /** Whether the log has the erasure as it was requested. */
  readonly verdict?: Verdict;
}

export interface EraseLabelOptions {
  /** Must have no tenant of its own, because policies are inherited from the default tenant. */
  readonly client: Client;
  readonly tenant: TenantOption | undefined;
  readonly label: string;
  readonly now: number;
  readonly isDryRun: boolean;
  /**
   * Logs one erasure, and confirms it through `client`, so that the final query cannot precede it.
   * Only the last one needs to wait for the archive.
   */
  readonly erase: (ranges: Ranges, isLast: boolean) => Promise<Submitted>;
}

export interface EraseLabelResult {
  /** The label has events, and it is proven that none has, or would have, a payload left. */
  readonly complete: boolean;
  readonly events: number;
  /** Erased since the run started. In a dry run, the versions that would be. */
  readonly erased: Ranges;
  readonly remaining: readonly { readonly cause: string; readonly ranges: Ranges }[];
  /** Null without an archive; undefined if this run logged no erasure. */
  readonly archived: boolean | null | undefined;
  /** The checks of the query, and an `erasure` check. Verified if and only if `complete`. */
  readonly verdict: ScopedVerdict;
  /** A saved label query. It ends before the first remaining payload, so that it copies none. */
  readonly proof: { readonly to: number; readonly text: string } | undefined;
}

interface Match extends Pick<LoggedEvent, 'version' | 'time' | 'payload'> {
  /** Only its payload matches. Erasure is irreversible, so it is reported instead. */
  readonly precedesRule: boolean;
}

export async function eraseLabel(options: EraseLabelOptions): Promise<EraseLabelResult> {
  const { client, tenant, label, now, isDryRun } = options;
  if (kindOfChainName(label) !== undefined)
    throw new QedError('option-malformed', `cannot erase ${label}: system events are permanent`);
  const before = await scan(options);
  const { policy, minimumAgeInForceMs: minimumAge } = await readPolicies(client, tenant, now);
  const hold = policy?.hold ? `legal hold of version ${policy.version}` : undefined;
  const isYoung = ({ time }: Match): boolean => minimumAge > 0 && time + minimumAge > now;
  // Expired and withheld payloads may still be on a disk.
  const planned = before.matches.filter(
    (one) => hold === undefined && !isGone(one) && !isYoung(one) && !one.precedesRule,
  );
  const targets = new Set(planned.map(({ version }) => version));
  const { archived, rejection, unconfirmed = [] } = await submit(options, isDryRun ? [] : [...targets]);
  const after = isDryRun ? before : await scan(options);

  const isErased = (one: Match): boolean =>
    targets.has(one.version) && (isDryRun || one.payload === 'erased');
  // An unindexed event matches by its payload, so the second query omits it once it is erased.
  // It also omits a withheld one.
  const listed = new Set(after.matches.map(({ version }) => version));
  const unlisted = planned.filter(({ version }) => !listed.has(version));
  const { checks, payloads } = after.status.verdict;
  const isUnproven = payloads?.withheld !== 0;
  const left = [
    ...(isUnproven ? unlisted : []),
    ...after.matches.filter((one) => !isGone(one) && !isErased(one)),
  ];
  function causeOf(one: Match): string {
    if (targets.has(one.version)) return rejection ?? 'the log has not proven the erasure';
    if (one.precedesRule) return 'logged before the rule, so they must be erased by version';
    return (
      hold ??
      (isYoung(one)
        ? `minimum age, until ${formatTime(left.at(-1)!.time + minimumAge)}`
        : 'appended during this run')
    );
  }
  const causes = left.map(causeOf);
  const erased = [
    ...after.matches.filter(isErased),
    ...(rejection === undefined && !isUnproven ? unlisted : []),
  ];
  const events = after.matches.length + unlisted.length;
  const erasure: CheckResult = {
    name: 'erasure',
    status: events > 0 && left.length === 0 && archived !== false ? 'verified' : 'incomplete',
    message: `${left.length} of ${events} events ${isDryRun ? 'would keep' : 'keep'} a payload${archived === false ? '; the archive is behind' : ''}`,
  };
  // A rejection is unsigned, so it can conceal an altered erasure.
  const unexplained: readonly CheckResult[] =
    rejection !== undefined && left.length === 0
      ? [{ name: 'change', status: 'incomplete', message: `the request was rejected: ${rejection}` }]
      : [];
  const verdict = {
    ...after.status.verdict,
    ...decideVerdict(['erasure'], [...checks, ...unconfirmed, ...unexplained, erasure]),
  };
  return {
    complete: verdict.status === 'verified',
    events,
    erased: rangesOf(erased.map(({ version }) => version)),
    remaining: Array.from(new Set(causes), (cause) => ({
      cause,
      ranges: rangesOf(left.filter((_, at) => causes[at] === cause).map(({ version }) => version)),
    })),
    archived,
    verdict,
    proof: isDryRun ? undefined : await prove(options, after),
  };
}

const isGone = ({ payload }: Pick<Match, 'payload'>): boolean =>
  payload === 'erased' || payload === 'not-stored';

/** A policy can exceed the range of Date. */
const formatTime = (ms: number): string => new Date(Math.min(ms, 8.64e15)).toISOString();

/** A rule's label stands for a field, which an event can have without the label. */
async function scan({ client, label, tenant }: EraseLabelOptions) {
  const { history } = await readSettingHistory(client, rulesEvent, tenant);
  const name = history.flatMap(({ rules }) => rules).find((rule) => label.startsWith(`${rule.name}:`))?.name;
  const field = name === undefined ? '' : ` OR ${fieldTerm(name, label.slice(name.length + 1))}`;
  const search = client.search(`label:${quote(label)}${field}`, { tenant: tenant ?? null, order: 'asc' });
  const isSelecting = (one: string) => [label, unindexedLabel(name ?? ''), UNPARSED_LABEL].includes(one);
  const matches: Match[] = [];
  for await (const { version, time, payload, labels } of search)
    matches.push({ version, time, payload, precedesRule: labels?.some(isSelecting) === false });
  return { status: search.status, matches };
}

async function submit({ erase }: EraseLabelOptions, versions: readonly number[]) {
  const erasures = splitErasures(versions);
  let archived: boolean | null | undefined;
  try {
    for (const ranges of erasures) {
      const submitted = await erase(ranges, ranges === erasures.at(-1));
      archived = submitted.archived;
      const unconfirmed = submitted.verdict?.checks.filter(({ status }) => status !== 'verified');
      if (unconfirmed?.length) return { archived, rejection: undefined, unconfirmed };
    }
    return { archived, rejection: undefined };
  } catch (error) {
    // The policy has just changed, or the log's clock is behind. Later versions are no older.
    if (!(error instanceof QedError) || errorTable[error.code].status !== 409) throw error;
    return { archived, rejection: error.message };
  }
}

async function prove({ client, label, tenant }: EraseLabelOptions, all: Awaited<ReturnType<typeof scan>>) {
  const firstLeft = all.matches.find((one) => !isGone(one));
  if (firstLeft === all.matches[0]) return undefined;
  // A later snapshot could contradict the verdict.
  const until = firstLeft ? firstLeft.version - 1 : all.status.searched.to;
  const found = client.find(label, { tenant, order: 'asc', keepProof: true, until });
  for await (const event of found) if (!isGone(event)) return undefined;
  if (!found.proven) return undefined;
  return { to: found.proven.to, text: await found.save() };
}

/** Splits ascending versions by the limits of one erasure. */
export function splitErasures(versions: readonly number[]): readonly Ranges[] {
  const erasures: Ranges[] = [];
  for (let at = 0; at < versions.length; at += countVersions(erasures.at(-1)!))
    erasures.push(rangesOf(versions.slice(at, at + ERASURE_VERSIONS_MAX)).slice(0, ERASURE_RANGES_MAX));
  return erasures;
}

export function countVersions(ranges: Ranges): number {
  return ranges.reduce((sum, [first, last]) => sum + last - first + 1, 0);
}

export function rangesOf(versions: readonly number[]): Ranges {
  return mergeRanges(versions.map((version) => [version, version]));
}

/** Sorts the ranges and merges those that overlap or are adjacent. */
export function mergeRanges(ranges: Ranges): Ranges {
  const merged: [number, number][] = [];
  for (const range of ranges.toSorted(([a], [b]) => a - b)) {
    const previous = merged.at(-1);
    if (previous && range[0] <= previous[1] + 1) previous[1] = Math.max(previous[1], range[1]);
    else merged.push([...range]);
  }
  return merged;
}
