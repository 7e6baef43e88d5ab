// The explorer as an operator sees it: for client events, or for administrative events.
import { useMemo } from 'preact/hooks';
import { hasTenant } from '../../verify/queries/label-run.ts';
import { type Evidence } from '../../verify/evidence/evidence.ts';
import { Explorer } from '../explorer/explorer.tsx';
import { formatView, parseView, type View } from '../explorer/query.ts';
import { type LogConnection } from './connect.ts';
import { EmptyLog } from './empty-log.tsx';
import { useHead } from './hooks.tsx';
import { LogState } from './log-state.tsx';
import { SignIn } from './sign-in.tsx';
import { createJobRunner } from '../explorer/worker/worker.tsx';

/** Each type has its own chain and proof, so one is shown at a time. */
const ADMINISTRATIVE = [
  ['qed:credential', 'API keys'],
  ['qed:erasure', 'Erasures'],
  ['qed:retention', 'Retention'],
  ['qed:rules', 'Label rules'],
  ['qed:access', 'Reads'],
  ['qed:membership', 'Cluster members'],
  ['qed:recovery', 'Recoveries'],
  ['qed:gateway-claim', 'Gateway claims'],
] as const;

interface EventsPageProps {
  readonly log: LogConnection;
  readonly page: '' | 'admin';
  readonly fields: URLSearchParams;
  readonly evidence: Evidence | undefined;
  readonly hasKey: boolean;
  readonly onApiKey: (key: string) => void;
  readonly onRestart: () => void;
}

export function EventsPage({ log, page, fields, evidence, hasKey, onApiKey, onRestart }: EventsPageProps) {
  const head = useHead(log.client, log.info.version === null);
  const runJob = useMemo(() => createJobRunner(log.clientOptions), [log]);
  const { newest } = head;
  const parsed = parseView(fields);
  const linkTo = (next: View): string => new URL(`#/${page}?${formatView(next)}`, location.href).href;
  const navigate = (next: View): void => location.assign(linkTo(next));
  const [type] =
    ADMINISTRATIVE.find(([label]) => `label:${label}` === parsed.query.text) ?? ADMINISTRATIVE[0];
  const ofType = (label: string): View => ({ ...parsed, query: { ...parsed.query, text: `label:${label}` } });
  // Some types exist once per log, not once per tenant.
  const isPerTenant = page === '' || hasTenant([[type]]);
  const view = page === '' ? parsed : ofType(type);
  const chosen = log.client.tenant ?? view.query.tenant;
  // Across tenants, administrative events would need a scan of the whole log.
  const tenant = page === '' ? chosen : (chosen ?? null);
  const types = (
    <div class="types" role="group" aria-label="Type of administrative event">
      {ADMINISTRATIVE.map(([label, title]) => (
        <button
          key={label}
          type="button"
          aria-pressed={label === type}
          onClick={() => navigate({ ...ofType(label), event: undefined })}
        >
          {title}
        </button>
      ))}
    </div>
  );
  if (head.isEmpty) return <EmptyLog />;
  return (
    <>
      <h1 class="offscreen">{page === 'admin' ? 'Administrative events' : 'Events'}</h1>
      <Explorer
        client={log.client}
        head={head}
        hasEvidence={evidence !== undefined}
        runJob={runJob}
        view={{
          ...view,
          query: { ...view.query, tenant: isPerTenant ? tenant : (log.client.tenant ?? null) },
        }}
        onNavigate={navigate}
        linkTo={linkTo}
        onRestart={onRestart}
        canSwitchTenant={isPerTenant && log.client.tenant === undefined}
        fixedFilter={page === 'admin' ? types : undefined}
        basis={newest && <LogState log={log} newest={newest} />}
        renderDenied={({ code }) => {
          const problem =
            code === 'forbidden' ? 'This API key may not read these events.' : 'This API key was rejected.';
          return <SignIn problem={hasKey ? problem : undefined} onApiKey={onApiKey} />;
        }}
      />
    </>
  );
}
