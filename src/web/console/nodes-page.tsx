// Operator page: node health and cluster membership.
import { useEffect, useState } from 'preact/hooks';
import { type LogConnection } from './connect.ts';
import { useQuery, useNow, type QueryState } from './hooks.tsx';
import {
  adviseOnCluster,
  adviseOnHealth,
  ALERT_ACTIONS,
  readAlerts,
  readMembers,
  type Advice,
  type Member,
} from './members.ts';
import { Ago, needsKey, Note, sentence, ErrorNotice } from './components.tsx';
import { formatNumber } from './format.ts';

const EVERY_MS = 2_000;

export function NodesPage({ log }: { readonly log: LogConnection }) {
  const generation = Math.floor(useNow() / EVERY_MS);
  const health = useQuery(async () => adviseOnHealth(await log.fetchText('/healthcheck')), [log, generation]);
  const { value: members, error } = useMembers(log, generation);
  return (
    <section>
      <h1>Nodes</h1>
      {health.error ? <ErrorNotice error={health.error} /> : health.value && <AdviceNote {...health.value} />}
      {error && <ErrorNotice error={error} />}
      {members && !error && (
        <>
          <AdviceNote {...adviseOnCluster(members)} />
          <Members members={members} />
        </>
      )}
      {members && <AgentAlerts log={log} />}
    </section>
  );
}

const ALERTS_SHOWN = 10;
const ALERTS_EVERY = 10_000;

function AgentAlerts({ log }: { readonly log: LogConnection }) {
  const now = useNow();
  const { value, error } = useQuery(
    async () => readAlerts(JSON.parse(await log.fetchText('/alerts'))),
    [log, Math.floor(now / ALERTS_EVERY)],
  );
  return (
    <>
      <h2 class="next">Agent alerts</h2>
      {error && <ErrorNotice error={error} />}
      {value?.stores === 0 && (
        <p class="quiet">
          Agents monitor the log externally and send alerts to a store. This node shows them if it was started
          with <code>--mirror-url</code> and the address of that store.
        </p>
      )}
      {value?.errors.map((one) => (
        <p key={one} class="quiet">
          {sentence(one)}
        </p>
      ))}
      {value && !error && value.stores > value.errors.length && value.alerts.length === 0 && (
        <p>No alerts.</p>
      )}
      {value?.alerts.slice(0, ALERTS_SHOWN).map(({ kind, message, agent, time }) => (
        <Note
          key={`${time} ${message}`}
          tone={kind === 'tampering' ? 'bad' : 'warn'}
          title={sentence(`${kind}: ${message}`)}
        >
          <p>
            {agent}, <Ago time={time} now={now} />. {ALERT_ACTIONS[kind]}
          </p>
        </Note>
      ))}
    </>
  );
}

/** Polls the member list, and stops on an authorization error. */
function useMembers(log: LogConnection, generation: number): QueryState<readonly Member[]> {
  const [isRejected, setRejected] = useState(false);
  const current = useQuery(
    async () => readMembers(JSON.parse(await log.fetchText('/members'))),
    [log, isRejected ? 0 : generation],
  );
  useEffect(() => setRejected(needsKey(current.error)), [current.error]);
  return current;
}

function AdviceNote({ tone, title, remedy }: Advice) {
  return (
    <Note tone={tone} title={title}>
      {remedy !== undefined && <p>{sentence(remedy)}</p>}
    </Note>
  );
}

function Members({ members }: { readonly members: readonly Member[] }) {
  const leader = members.find(({ isLeader }) => isLeader);
  const current = members.find(({ isSelf }) => isSelf);
  return (
    <>
      <div class="wide" tabIndex={0} role="region" aria-label="Nodes of the cluster">
        <table>
          <thead>
            <tr>
              <th scope="col">Node</th>
              <th scope="col">Role</th>
              <th scope="col">Behind</th>
              <th scope="col">Round trip</th>
              <th scope="col">Address</th>
            </tr>
          </thead>
          <tbody>
            {members.map((member) => (
              <tr key={member.nodeId}>
                <th scope="row">{member.nodeId}</th>
                <td>{member.isLeader ? 'leader' : member.isVoter ? 'follower' : 'learner'}</td>
                <td>
                  {member.isLeader
                    ? '–'
                    : member.eventsBehind === undefined
                      ? '?'
                      : formatNumber(member.eventsBehind)}
                </td>
                <td>{roundTrip(member)}</td>
                <td>
                  <a href={`${location.protocol}//${member.httpAddr}/#/nodes`}>{member.httpAddr}</a>
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {leader && leader !== current && (
        <p class="quiet">
          Only the leader reports replication lag:{' '}
          <a href={`${location.protocol}//${leader.httpAddr}/#/nodes`}>see {leader.nodeId}</a>.
        </p>
      )}
    </>
  );
}

function roundTrip({ isSelf, roundTripMs }: Member): string {
  if (isSelf) return 'this node';
  return roundTripMs === undefined
    ? 'unreachable'
    : `${roundTripMs < 10 ? roundTripMs.toFixed(1) : Math.round(roundTripMs)} ms`;
}
