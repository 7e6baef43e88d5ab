// `list`, `follow` and `event` for a tenant or label. They read chains, because a range of the log
// also contains the events of other tenants.
import { QedError } from '../base/errors.ts';
import { countPayloads } from '../protocol/proofs/payloads.ts';
import { conclude, inclusionCheck, requireComplete } from '../verify/checks.ts';
import {
  isAborted,
  readBound,
  reportRetryable,
  startVersion,
  type EventFound,
  type FollowOptions,
  type ListOptions,
  type Selection,
} from './list.ts';
import { asLogged, countsCheck, type LoggedEvent } from '../verify/logged-event.ts';
import { queryPages, type QueryOptions, type QueryPage } from './query-pages.ts';
import { type Session } from './session.ts';
import { checkVersion } from '../protocol/arguments.ts';

/** A long poll on the log would return for the events of every tenant. */
const POLL_MS = 1_000;

export function isSelective(session: Session, { tenant = session.tenant, label }: Selection): boolean {
  return tenant !== undefined || label !== undefined;
}

function selectedPages(
  session: Session,
  {
    label = [],
    tenant,
    from,
    to,
    detail = 'payloads',
    order = 'asc',
  }: ListOptions & Pick<QueryOptions, 'order'>,
): AsyncGenerator<QueryPage, void> {
  return queryPages(session, label, {
    tenant,
    since: from,
    until: to,
    order,
    digestsOnly: detail !== 'payloads',
  });
}

/** Returns a function that reports the verdict on all the pages passed to it. */
function createPageReporter(session: Session, { detail = 'payloads', onVerdict }: ListOptions) {
  let counts = countPayloads();
  return ({ events, pinned, run }: QueryPage): void => {
    if (events.length === 0 && run.next) return;
    counts = countPayloads(events, counts);
    const results = [...pinned.checks, run.check()];
    const { verdict } =
      detail === 'payloads'
        ? conclude(session, ['label', 'payloads'], [...results, countsCheck(counts)])
        : conclude(session, ['label'], results, ['payloads']);
    onVerdict?.(verdict);
    requireComplete(session, verdict.checks);
  };
}

export async function* reportedPages(
  session: Session,
  options: ListOptions,
): AsyncGenerator<QueryPage, void> {
  const report = createPageReporter(session, options);
  for await (const page of selectedPages(session, options)) {
    report(page);
    yield page;
  }
}

export async function* listSelected(
  session: Session,
  options: ListOptions,
): AsyncGenerator<LoggedEvent, void> {
  for await (const { events } of reportedPages(session, options))
    for (const one of events) yield asLogged(one, session.trust !== undefined);
}

export async function* followSelected(
  session: Session,
  options: FollowOptions,
): AsyncGenerator<LoggedEvent, void> {
  const { signal, onError } = options;
  const report = createPageReporter(session, options);
  let from = readBound(session, options.from, 'since');
  while (!isAborted(signal)) {
    try {
      from ??= await startVersion(session, undefined);
      for await (const page of selectedPages(session, { ...options, from })) {
        if (isAborted(signal)) return;
        if (page.events.length > 0) report(page);
        for (const one of page.events) yield asLogged(one, session.trust !== undefined);
        from = resumeAfter(page, from);
      }
    } catch (error) {
      if (isAborted(signal)) return;
      reportRetryable(error, onError);
    }
    await session.sleep(POLL_MS, signal);
  }
}

function resumeAfter({ events, run, pinned }: QueryPage, from: number | Date): number | Date {
  const { version, time } = pinned.signedSnapshot.snapshot;
  const hasStarted = typeof from === 'number' ? version >= from : time >= from.getTime();
  const last = run.next || !hasStarted ? events.at(-1)?.version : version;
  return last === undefined ? from : last + 1;
}

export async function selectedEvent(
  session: Session,
  version: number,
  { tenant, label }: Selection,
): Promise<EventFound> {
  checkVersion(version);
  for await (const { events, pinned } of selectedPages(session, {
    tenant,
    label,
    from: version,
    to: version,
  })) {
    const [found] = events;
    if (!found) continue;
    const results = [
      ...pinned.checks,
      inclusionCheck(found.eventDigest, version),
      countsCheck(countPayloads(events)),
    ];
    return Object.assign(asLogged(found, true), conclude(session, ['event', 'payloads'], results));
  }
  throw new QedError('version-unknown', `the tenant or label has no event at version ${version}`);
}
