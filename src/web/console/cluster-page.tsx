// The nodes, agents and alerts. The node judges them with the code of qed status; this page only
// displays the result, and displays none that it could not refresh.
import { useEffect, useState } from 'preact/hooks';
import { type QedError } from '../../core/base/errors.ts';
import { sleep } from '../../core/base/sleep.ts';
import type { Finding } from '../../server/api/status/diagnose-agents.ts';
import type { Diagnosis } from '../../server/api/status/diagnose.ts';
import {
  formatDisk,
  formatHealth,
  formatKind,
  formatQuorum,
  formatState,
} from '../../server/api/status/format.ts';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { formatInstant } from '../shared/time.ts';
import { ErrorNotice, Facts, needsKey, Note, Table } from '../shared/components.tsx';
import { fetchClusterStatus } from './connect.tsx';
import { formatCount, formatNumber } from '../shared/format.ts';
import { asQedError } from '../shared/hooks.tsx';

const POLL_MS = 3_000;

interface Polled {
  readonly diagnosis?: Diagnosis;
  readonly error?: QedError;
}

function useDiagnosis(apiKey: string | undefined): Polled {
  const [polled, setPolled] = useState<Polled>({});
  useEffect(() => {
    const stop = new AbortController();
    async function poll(): Promise<void> {
      while (!stop.signal.aborted) {
        // A hidden page does not poll, and must not show an old state when it returns.
        const next: Polled = document.hidden
          ? {}
          : await fetchClusterStatus(apiKey).then(
              (diagnosis) => ({ diagnosis }),
              (error: unknown) => ({ error: asQedError(error) }),
            );
        setPolled(next);
        if (needsKey(next.error)) return;
        await sleep(POLL_MS, stop.signal);
      }
    }
    void poll();
    return () => stop.abort();
  }, []);
  return polled;
}

/**
 * The caller must key this page by the API key, so that a sign-out removes what the key has shown.
 */
export function ClusterPage({ apiKey }: { readonly apiKey: string | undefined }) {
  const { diagnosis, error } = useDiagnosis(apiKey);
  return (
    <div class="cluster">
      <h1>Cluster</h1>
      {needsKey(error) && <p>This page requires a key with the admin scope.</p>}
      {error && !needsKey(error) && <p>The state of the cluster is unknown. This page keeps trying.</p>}
      {error && <ErrorNotice error={error} />}
      {!diagnosis && !error && <p class="quiet">Asking the nodes…</p>}
      {diagnosis && (
        <>
          <Summary {...diagnosis} />
          <Nodes {...diagnosis} />
          <Agents {...diagnosis} />
          <Alerts {...diagnosis} />
          <p class="quiet">
            Nodes, agents and stores report these states. Unlike events, the browser cannot verify them.
          </p>
        </>
      )}
    </div>
  );
}

const HEADLINES = {
  healthy: ['good', 'The cluster is healthy, and no connected agent has an open alert'],
  unconfirmed: ['warn', 'The nodes are healthy, but there are warnings'],
  degraded: ['warn', 'The cluster is degraded'],
  unavailable: ['bad', 'The cluster is unavailable'],
  unknown: ['warn', 'The state of the cluster is unknown, because some nodes sent no readable report'],
  tampering: ['bad', 'An agent reports tampering'],
} as const;

function Summary({ health, problems, warnings, notes }: Diagnosis) {
  const [tone, title] = HEADLINES[health === 'healthy' && warnings.length > 0 ? 'unconfirmed' : health];
  const findings: readonly (Finding & { readonly nodeId?: string | null })[] = [...problems, ...warnings];
  return (
    <Note tone={tone} title={title}>
      {findings.map(({ nodeId, message, next }) => (
        <p key={`${nodeId} ${message}`}>
          {revealControls(`${nodeId ? `${nodeId}: ` : ''}${message}`)}
          <br />
          <span class="quiet">Next: {revealControls(next)}</span>
        </p>
      ))}
      {notes.map((note) => (
        <p key={note}>{revealControls(note)}</p>
      ))}
    </Note>
  );
}

function Nodes(diagnosis: Diagnosis) {
  const { nodes, events, archiveLag } = diagnosis;
  const hasLeader = nodes.some(({ role, status }) => role === 'leader' && status);
  const absent = hasLeader ? 'not configured' : 'unknown without a response from the leader';
  const archive = archiveLag === null ? absent : `${formatCount(archiveLag, 'event')} not archived yet`;
  return (
    <section>
      <h2>Nodes</h2>
      <Table
        label="Nodes"
        head={['Node', 'Address', 'Role', 'State', 'Version', 'Disk free', 'Events behind']}
        rows={nodes.map((node) => [
          node.nodeId,
          node.httpAddr,
          node.role,
          <State
            tone={node.state === 'ready' ? undefined : node.status ? 'warn' : 'bad'}
            text={formatState(node, events)}
          />,
          node.status?.software ?? 'unknown',
          formatDisk(node) ?? 'unknown',
          node.eventsBehind === null ? 'unknown' : formatNumber(node.eventsBehind),
        ])}
      />
      <Facts facts={{ Events: formatNumber(events), Archive: archive, Quorum: formatQuorum(diagnosis) }} />
    </section>
  );
}

const AGENT_TONES = { ready: undefined, degraded: 'warn', tampering: 'bad' } as const;

function Agents({ agents }: Diagnosis) {
  return (
    <section>
      <h2>Agents</h2>
      {agents.length === 0 ? (
        <p>No agent is connected to this node.</p>
      ) : (
        <Table
          label="Agents"
          head={['Agent', 'Role', 'State', 'Open alerts', 'Last heard']}
          rows={agents.map((agent) => [
            revealControls(agent.name),
            agent.role,
            <State
              tone={agent.isConfirmed ? AGENT_TONES[agent.health] : 'warn'}
              text={formatHealth(agent)}
            />,
            agent.open.join(', ') || 'none',
            `${agent.silentSeconds} s ago`,
          ])}
        />
      )}
    </section>
  );
}

function Alerts({ alerts, alertsOmitted }: Diagnosis) {
  return (
    <section>
      <h2>Latest alerts</h2>
      {alerts === null && <p>Unknown, because no snapshot store could be read.</p>}
      {alerts?.length === 0 && <p>The stores that responded have no alerts about this log.</p>}
      {alerts?.[0] && <p class="quiet">A store also keeps alerts that have been resolved.</p>}
      <ul class="alerts">
        {alerts?.map((alert) => (
          <li key={JSON.stringify(alert)}>
            <State tone={alert.isOpenCase ? 'bad' : undefined} text={revealControls(formatKind(alert))} />{' '}
            <span class="quiet">
              from {revealControls(alert.agent)} at {formatInstant(alert.time)}
            </span>
            <br />
            {revealControls(alert.message)}
          </li>
        ))}
      </ul>
      {alertsOmitted > 0 && <p>{formatCount(alertsOmitted, 'more alert')}: see GET /alert of the store.</p>}
    </section>
  );
}

function State({ tone, text }: { readonly tone: 'warn' | 'bad' | undefined; readonly text: string }) {
  return <span class={`state ${tone ?? ''}`}>{text}</span>;
}
