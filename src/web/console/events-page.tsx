// The explorer as an operator sees it: for client events, or for administrative events.
import { type SystemEventName } from '../../core/protocol/entry-kinds.ts';
import { hasTenant } from '../../core/verify/queries/label-run.ts';
import { Explorer } from '../explorer/explorer.tsx';
import { formatView, parseView, type View } from '../explorer/query.ts';
import { type Findings } from '../shared/this-node.tsx';
import { type LogConnection } from './connect.tsx';
import { EmptyLog } from './empty-log.tsx';
import { LogState } from './log-state.tsx';
import { SignIn } from './sign-in.tsx';

/** The console shows every system event but the tenant secret. */
type Type = Exclude<SystemEventName, 'tenant-secret'>;

/** Each type has its own chain and proof, so one is shown at a time. */
const TITLES: Readonly<Record<Type, string>> = {
  credential: 'API keys',
  erasure: 'Erasures',
  retention: 'Retention',
  rules: 'Label rules',
  access: 'Reads',
  membership: 'Cluster members',
  recovery: 'Recoveries',
  'gateway-claim': 'Gateway claims',
};
const TYPES = Object.keys(TITLES) as Type[];
const COLUMNS: Partial<Record<Type, readonly string[]>> = {
  credential: ['action', 'name'],
  erasure: ['reason'],
};

interface EventsPageProps {
  readonly log: LogConnection;
  readonly page: '' | 'activity';
  readonly fields: URLSearchParams;
  readonly findings: Findings;
  readonly onApiKey: (key: string) => void;
  readonly onRestart: () => void;
}

export function EventsPage({ log, page, fields, findings, onApiKey, onRestart }: EventsPageProps) {
  const parsed = parseView(fields);
  const linkTo = (next: View): string => new URL(`#/${page}?${formatView(next)}`, location.href).href;
  const navigate = (next: View): void => location.assign(linkTo(next));
  const textOf = (name: Type): string => `label:qed:${name}`;
  const type = TYPES.find((name) => textOf(name) === parsed.query.text) ?? TYPES[0]!;
  const ofType = (name: Type): View => ({ ...parsed, query: { ...parsed.query, text: textOf(name) } });
  // Some types exist once per log, not once per tenant.
  const isPerTenant = page === '' || hasTenant([[`qed:${type}`]]);
  const view = page === '' ? parsed : { ...ofType(type), columns: parsed.columns ?? COLUMNS[type] };
  const chosen = log.client.tenant ?? view.query.tenant;
  // Across tenants, administrative events would need a scan of the whole log.
  const tenant = page === '' ? chosen : (chosen ?? null);
  const choose = (name: Type): void => navigate({ ...ofType(name), event: undefined, columns: undefined });
  const types = (
    <select
      class="event-type"
      aria-label="Type of administrative event"
      value={type}
      onChange={({ currentTarget }) => choose(TYPES[currentTarget.selectedIndex]!)}
    >
      {TYPES.map((name) => (
        <option key={name} value={name}>
          {TITLES[name]}
        </option>
      ))}
    </select>
  );
  return (
    <>
      <h1 class="offscreen">{page === 'activity' ? 'Administrative events' : 'Events'}</h1>
      <Explorer
        log={log}
        findings={findings}
        whenEmpty={<EmptyLog vkey={log.info.vkey} />}
        view={{
          ...view,
          query: { ...view.query, tenant: isPerTenant ? tenant : (log.client.tenant ?? null) },
        }}
        onNavigate={navigate}
        linkTo={linkTo}
        onRestart={onRestart}
        canSwitchTenant={isPerTenant && log.client.tenant === undefined}
        fixedFilter={page === 'activity' ? types : undefined}
        renderBasis={(newest) => <LogState log={log} newest={newest} />}
        renderDenied={({ code }) => {
          const problem =
            code === 'forbidden' ? 'This API key may not read these events.' : 'This API key was rejected.';
          return <SignIn problem={log.apiKey && problem} onApiKey={onApiKey} />;
        }}
      />
    </>
  );
}
