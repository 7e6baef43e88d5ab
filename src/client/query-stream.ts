// `list` and `event` for a tenant or label. They read chains, because a range of the log also
// contains the events of other tenants.
import { QedError } from '../base/errors.ts';
import { concludeEvent, createReporter, type EventFound, type ListOptions, type Selection } from './list.ts';
import { asLogged, type LoggedEvent } from '../verify/logged-event.ts';
import { queryPages, type QueryPage } from './query-pages.ts';
import { type Session } from './session.ts';
import { checkVersion } from '../protocol/arguments.ts';

export function isSelective(session: Session, { tenant = session.tenant, label }: Selection): boolean {
  return tenant !== undefined || label !== undefined;
}

function selectedPages(
  session: Session,
  { label = [], tenant, from, to, detail = 'payloads' }: ListOptions,
): AsyncGenerator<QueryPage, void> {
  return queryPages(session, label, {
    tenant,
    since: from,
    until: to,
    order: 'asc',
    digestsOnly: detail !== 'payloads',
  });
}

export async function* listSelected(
  session: Session,
  options: ListOptions,
): AsyncGenerator<LoggedEvent, void> {
  const report = createReporter(session, 'label', options);
  for await (const { events, pinned, run } of selectedPages(session, options)) {
    if (events.length === 0 && run.next) continue;
    report([...pinned.checks, run.check()], events);
    for (const one of events) yield asLogged(one, session.trust !== undefined);
  }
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
    if (found) return concludeEvent(session, found, pinned.checks);
  }
  throw new QedError('version-unknown', `the tenant or label has no event at version ${version}`);
}
