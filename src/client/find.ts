// The events that carry a label, with a proof that none in the log's index is missing.
// Payloads are not searched.
import { QedError } from '../core/base/errors.ts';
import { countPayloads, countPayload } from '../core/protocol/proofs/payloads.ts';
import { rulesAt } from '../core/search/rule-history.ts';
import { ruleNameOf } from '../core/protocol/label-rules/derive.ts';
import {
  conclude,
  requireComplete,
  UNCONFIRMED_KEY,
  type Check,
  type ClientVerdict,
} from '../core/verify/checks.ts';
import { type Caveat } from '../core/verify/caveats.ts';
import { asLogged, countsCheck, type LoggedEvent } from '../core/verify/logged-event.ts';
import { queryPages, wantsPayloads, type QueryOptions } from './query-pages.ts';
import { NoTenantsError, type QueryPage } from '../core/verify/live/label-pages.ts';
import { clausesOf, hasTenant, type LabelQuery } from '../core/verify/queries/label-run.ts';
import { type InclusiveRange } from '../core/verify/queries/range.ts';
import { requireScopeAt } from './read-scope.ts';
import { saveProof } from './save.ts';
import { Heads, ruleChains } from '../core/search/verify/heads.ts';
import { hasSuppliedKey } from '../core/search/verify/scope.ts';
import { type Session } from './session.ts';
import { selectTenant, tenantName, type RecordedSession } from '../core/verify/live/session.ts';
import { type ReadScope } from '../core/verify/live/read-scope.ts';
import { withRecord } from '../core/verify/live/recorded-session.ts';

export interface FindOptions extends QueryOptions {
  /** Retains the proofs in memory for `save`. Default: false. */
  readonly keepProof?: boolean | undefined;
}

/** The events that carry the labels. The result says nothing about the payloads of other events. */
export interface LabelResult extends AsyncIterable<LoggedEvent> {
  /**
   * The version range for which the events yielded so far are proven complete. Undefined before the
   * first event, and if that range is empty.
   */
  readonly proven: InclusiveRange | undefined;
  /**
   * The number of matches in the interval, regardless of the limit. For one label the count is
   * known from the first event on; for several, only after a full scan.
   */
  readonly count: number | undefined;
  /**
   * After an empty result: a sentence for each name, as in `name:value`, that has no label rule.
   * Payloads can then have that value although no event carries the label.
   */
  readonly notes: readonly string[];
  /**
   * The verdict. It is incomplete until the iteration has finished, and if a payload is withheld.
   * Partial for a bound credential whose trail has no events yet. For a label `name:value`,
   * `notChecked` has `unlabelled-events`: matches can lack the label. `search` finds those too.
   */
  readonly verdict: ClientVerdict;
  /** The text of a saved proof for `verifyFile`. Requires `keepProof` and a finished iteration. */
  readonly save: () => Promise<string>;
}

/** The part of a client that reads chains. */
export interface LabelReader {
  /** The name of the tenant that the client is limited to. */
  readonly tenant: string | undefined;
  readonly findByLabel: (query: LabelQuery, options?: FindOptions) => LabelResult;
}

interface Progress {
  readonly session: RecordedSession;
  proven?: InclusiveRange | undefined;
  count?: number | undefined;
  notes?: readonly string[];
  checks?: readonly Check[];
  caveats?: readonly Caveat[];
  save?: () => Promise<string>;
}

/** Finds the events that carry the labels. Sends no request until iteration starts. */
export function findByLabel(session: Session, labels: LabelQuery, options: FindOptions = {}): LabelResult {
  let progress: Progress = { session: withRecord(session) };
  return {
    [Symbol.asyncIterator]: () => readEvents(labels, options, (progress = { session: withRecord(session) })),
    get proven() {
      return progress.proven;
    },
    get count() {
      return progress.count;
    },
    get notes() {
      return progress.notes ?? [];
    },
    get verdict() {
      return verdictOf(options, progress);
    },
    save: () =>
      progress.save?.() ??
      Promise.reject(new QedError('bad-request', 'a proof requires keepProof and a finished iteration')),
  };
}

function verdictOf(options: FindOptions, { session, checks = [], caveats = [] }: Progress): ClientVerdict {
  return (
    wantsPayloads(options)
      ? conclude(session, ['label', 'payloads'], checks, caveats)
      : conclude(session, ['label'], checks, ['payloads', ...caveats])
  ).verdict;
}

/** The names, as in `name:value`, that a label rule can have. */
function ruleNamesOf(labels: LabelQuery): readonly string[] {
  const all = clausesOf(labels).flat();
  return [...new Set(all.flatMap((label) => ruleNameOf(label) ?? []))];
}

async function explainEmpty(
  session: RecordedSession,
  labels: LabelQuery,
  options: FindOptions,
): Promise<string[]> {
  const names = ruleNamesOf(labels);
  if (names.length === 0) return [];
  try {
    const tenant = await session.resolveTenant(options.tenant);
    const heads = await Heads.prove(session, { tenant, chains: ruleChains(tenant), limit: 0 }, undefined);
    const rules = rulesAt(await heads.effectiveRules(), Infinity);
    return names
      .filter((name) => !rules.some((rule) => rule.name === name))
      .map(
        (name) =>
          `No label rule is named "${name}", so only labels that writers gave were read. To search payloads, use search.`,
      );
  } catch (error) {
    // The tenant has no events at all.
    if (error instanceof NoTenantsError) return [];
    throw error;
  }
}

/**
 * Reports an unconfirmed tenant key after an empty result. Any event that the credential may read
 * confirms a tenant key that the caller has supplied.
 */
export async function checkTenantKey(session: RecordedSession, options: ReadScope): Promise<Check[]> {
  if (!hasSuppliedKey(session, options, tenantName(selectTenant(session, options.tenant)))) return [];
  const tenant = await session.resolveTenant(options.tenant);
  const chain = { label: session.token?.label };
  const heads = await Heads.prove(session, { tenant, chains: [chain], limit: 0 }, undefined);
  return heads.length(chain) === 0 ? [UNCONFIRMED_KEY] : [];
}

async function* readEvents(
  labels: LabelQuery,
  options: FindOptions,
  progress: Progress,
): AsyncGenerator<LoggedEvent, void> {
  const { session } = progress;
  const counts = countPayloads();
  const pages: QueryPage[] = [];
  const isTrusted = session.trust !== undefined;
  function report({ run }: QueryPage, reached?: number): void {
    const { from, to } = run.span(reached);
    progress.proven = from > to ? undefined : { from, to };
    progress.count = run.count;
  }
  // A rule leaves its label off an event that has too many values, is not JSON, or precedes the
  // rule. Any label `name:value` can be a rule's, so its events are not an object's whole history.
  if (ruleNamesOf(labels).length > 0) progress.caveats = ['unlabelled-events'];
  let needsScope = hasTenant(clausesOf(labels));
  for await (const page of queryPages(session, labels, options)) {
    if (needsScope) await requireScopeAt(session, 'findByLabel', options, page.pinned);
    needsScope = false;
    if (options.keepProof === true) pages.push(page);
    // Check the payloads before yielding the events, because the caller may act on them, or leave
    // the loop early.
    requireComplete(session, [countsCheck(countPayloads(page.events))]);
    for (const one of page.events) {
      const event = asLogged(one, isTrusted);
      if (one.status) countPayload(counts, one.status, event.labels);
      report(page, event.version);
      yield event;
    }
    if (page.run.next) continue;
    report(page);
    if (page.run.count === 0) progress.notes = await explainEmpty(session, labels, options);
    progress.checks = [
      ...page.pinned.checks,
      page.run.check(),
      ...(page.run.count === 0 && hasTenant(clausesOf(labels)) ? await checkTenantKey(session, options) : []),
      ...(wantsPayloads(options) ? [countsCheck(counts)] : []),
    ];
  }
  requireComplete(session, verdictOf(options, progress).checks);
  if (options.keepProof === true) progress.save = () => saveProof(session, pages);
}
