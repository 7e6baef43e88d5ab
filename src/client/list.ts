// Lists events in log order, with a proof that none is omitted. The whole log is read as a range.
// A tenant or label is read from its chain, because a range also has the events of other tenants.
// Only the range is independent of the log's index, apart from the holds on expired payloads.
import { omitUndefined } from '../core/base/options.ts';
import { QedError } from '../core/base/errors.ts';
import { latest } from '../core/verify/live/accept-snapshot.ts';
import {
  requireComplete,
  rangeCheck,
  inclusionCheck,
  type Checked,
  conclude,
} from '../core/verify/checks.ts';
import { withIndexNote } from '../core/verify/index-reliance.ts';
import { checkScope, requireScope } from './read-scope.ts';
import { type WideScope, type ReadScope } from '../core/verify/live/read-scope.ts';
import { countPayloads } from '../core/protocol/proofs/payloads.ts';
import { queryContext, runPages, runQuery } from '../core/verify/live/run-query.ts';
import { asLogged, type LoggedEvent, countsCheck } from '../core/verify/logged-event.ts';
import { pageQuery, rangeQuery } from '../core/verify/queries/range.ts';
import { clausesOf, hasTenant, type LabelQuery } from '../core/verify/queries/label-run.ts';
import { checkVersion } from '../core/protocol/arguments.ts';
import { checkInterval, queryPages } from './query-pages.ts';
import { type RecordedSession } from '../core/verify/live/session.ts';
import { authenticIn } from '../core/verify/proof-record.ts';

/**
 * Selects the events of a read. Without a tenant and a label, a read covers the whole log,
 * including system events. With either, completeness relies on the log's index.
 */
export interface Selection extends ReadScope {
  /** The labels to select. Required with a token that is bound to a label. */
  readonly label?: LabelQuery;
}

export interface ListOptions extends Selection, WideScope {
  /** The first version. Default: the start of the log. */
  readonly from?: number | undefined;
  /** The last version. Default: the end of the log. */
  readonly to?: number | undefined;
}

export interface EventFound extends LoggedEvent, Checked {}

function isSelective(session: RecordedSession, { tenant = session.tenant, label }: Selection): boolean {
  return tenant !== undefined || label !== undefined || session.isApplication;
}

/** Reads one event. A version identifies one event, so only a read by label needs a tenant. */
export async function event(
  session: RecordedSession,
  version: number,
  selection: Selection = {},
): Promise<EventFound> {
  checkVersion(version);
  const isChain = isSelective(session, selection);
  const pages = isChain
    ? chainPages(session, { ...selection, from: version, to: version })
    : [await eventPage(session, version)];
  for await (const { events, pinned } of pages) {
    const [found] = events;
    if (!found) continue;
    const checks = [...pinned.checks, inclusionCheck(found.eventDigest, found.version)];
    return Object.assign(
      asLogged(found, true),
      conclude(
        session,
        ['event', 'payloads'],
        [...checks, countsCheck(countPayloads([found]))],
        [],
        authenticIn(pinned.signedSnapshot.snapshot.version),
      ),
    );
  }
  if (!isChain) throw new QedError('version-unknown', `the log has no version ${version}`);
  const absence = `the tenant or label has no event at version ${version}`;
  throw new QedError('version-unknown', withIndexNote(absence, { reliesOnIndex: 'absence' }));
}

async function eventPage(session: RecordedSession, from: number) {
  const query = pageQuery(`/events/${from}`, { from, limit: 1, detail: 'payloads' }, queryContext(session));
  const { result: events, pinned } = await runQuery(session, query);
  return { events, pinned };
}

/** Lists the events, each proven in the latest snapshot at the time of the call. */
export async function* list(
  session: RecordedSession,
  options: ListOptions = {},
): AsyncGenerator<LoggedEvent, void> {
  checkScope('list', options);
  if (options.allTenants === true && options.label !== undefined)
    throw new QedError('bad-request', 'list: a label belongs to one tenant', {
      hint: 'Use search with allTenants.',
    });
  const pages = isSelective(session, options) ? chainPages : rangePages;
  for await (const { events, pinned, check } of pages(session, options)) {
    const checks = [...pinned.checks, check, countsCheck(countPayloads(events))];
    requireComplete(session, conclude(session, [check.name, 'payloads'], checks).verdict.checks);
    for (const one of events) yield asLogged(one, session.trust !== undefined);
  }
}

async function* rangePages(session: RecordedSession, options: ListOptions) {
  const { from = 0, to } = options;
  for (const version of [from, to]) checkVersion(version ?? 0);
  checkInterval(from, to);
  await requireScope(session, 'list', options, true);
  const pinned = await latest(session);
  const { snapshot } = pinned.signedSnapshot;
  const range = { from, to: Math.min(snapshot.version, to ?? Infinity) };
  const query = rangeQuery(range, { ...queryContext(session), snapshot });
  for await (const { events } of runPages(session, query, { pinned }))
    yield { events, pinned, check: rangeCheck({ from, to: events.at(-1)!.version }) };
}

async function* chainPages(session: RecordedSession, { label = [], tenant, from, to }: ListOptions) {
  const options = omitUndefined({ tenant, from, to, order: 'asc' });
  if (hasTenant(clausesOf(label))) await requireScope(session, 'list', options);
  for await (const { events, pinned, run } of queryPages(session, label, options))
    yield { events, pinned, check: run.check() };
}
