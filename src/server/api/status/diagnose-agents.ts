// Judges what the agents report. Only tampering is a problem of the cluster. Everything else is a
// warning: a rolling restart waits for a healthy cluster, and must not depend on an agent's outage.
import { byUrgency, type AgentsReport, type Alert } from './agents.ts';

export interface Finding {
  readonly code: string;
  readonly message: string;
  readonly next: string;
}

export interface AgentsDiagnosis {
  readonly agents: NonNullable<AgentsReport['agents']>;
  /** Null if no store could be read. */
  readonly alerts: readonly Alert[] | null;
  /** Alerts in the stores that are not listed. */
  readonly alertsOmitted: number;
  readonly tampering: readonly Finding[];
  readonly warnings: readonly Finding[];
  /** What follows from a set-up that the operator has chosen, and needs no action. */
  readonly notes: readonly string[];
}

/** An agent announces itself at least every 15 seconds. */
const SILENT_S = 30;

const CONFIRM = "add the agent's --bind address to --gossip-join-addr of the nodes";

const UNWATCHED =
  'No independent party checks this log, as far as the node knows. To add one, see docs/guides/agents.md.';
const ONLY_WITNESSES = 'The node has witnesses, but knows no auditor. To add one, see docs/guides/agents.md.';

const NOTHING: AgentsDiagnosis = {
  agents: [],
  alerts: null,
  alertsOmitted: 0,
  tampering: [],
  warnings: [],
  notes: [],
};

/** Takes the report of one node, or why there is none. */
export function diagnoseAgents(report: AgentsReport | { readonly message: string }): AgentsDiagnosis {
  if (!('stores' in report)) {
    const message = `agents and alerts were not checked: ${report.message}`;
    const warnings = [{ code: 'alerts-unavailable', message, next: 'Repeat qed status with another node.' }];
    return { ...NOTHING, warnings };
  }
  // With neither gossip nor a store, the node expects no agent, so none is missing.
  if (report.agents === null && report.stores.length === 0)
    return { ...NOTHING, notes: [report.hasWitnesses ? ONLY_WITNESSES : UNWATCHED] };
  const agents = report.agents ?? [];
  const stores = report.stores.filter(({ error }) => error === null);
  // An agent may deliver each alert to several stores.
  const distinct = new Map(stores.flatMap(({ alerts }) => alerts).map((one) => [JSON.stringify(one), one]));
  const alerts = [...distinct.values()].sort(byUrgency);
  const accusers = new Set([
    ...agents
      .filter(({ health, isConfirmed }) => isConfirmed && health === 'tampering')
      .map(({ name }) => name),
    ...alerts.filter(({ isOpenCase }) => isOpenCase).map(({ agent }) => agent),
  ]);
  return {
    agents,
    alerts: stores.length > 0 ? alerts : null,
    alertsOmitted: Math.max(0, ...stores.map(({ total, alerts }) => total - alerts.length)),
    tampering: Array.from(accusers, (name) => ({
      code: 'tampering',
      message: `${name} reports evidence of tampering`,
      next: `Keep the files in <state-dir>/evidence of ${name}, and check them with qed verify. To close the case, move them to evidence/acknowledged.`,
    })),
    warnings: [...agentWarnings(report.agents), ...alertWarnings(alerts), ...storeWarnings(report.stores)],
    notes: [],
  };
}

function agentWarnings(heard: AgentsReport['agents']): Finding[] {
  if (heard === null) {
    const message = 'agents were not checked, because the node does not take part in gossip';
    return [{ code: 'no-agents', message, next: 'Start the node with a --gossip-addr.' }];
  }
  const agents = heard.filter(({ isConfirmed }) => isConfirmed);
  const warnings = agents
    .filter(({ health, open }) => health === 'degraded' || (health === 'ready' && open.length > 0))
    .map(({ name, open }) => ({
      code: 'agent-degraded',
      message:
        open.length > 0
          ? `${name} has open alerts: ${open.join(', ')}`
          : `${name} has not completed its checks`,
      next: `Run qed agent status on the host of ${name}.`,
    }));
  for (const { name, silentSeconds } of agents.filter((one) => one.silentSeconds >= SILENT_S)) {
    const message = `${name} was last heard ${silentSeconds} s ago, and may have failed`;
    warnings.push({ code: 'agent-degraded', message, next: `Run qed agent status on the host of ${name}.` });
  }
  const claimant = heard.find(({ health, isConfirmed }) => !isConfirmed && health === 'tampering');
  if (claimant)
    warnings.push({
      code: 'alert-unverified',
      message: `${claimant.name} claims tampering, but is not a confirmed agent`,
      next: `If it is yours, run qed agent status on its host, and ${CONFIRM}.`,
    });
  // A publisher does not audit the log.
  const watchers = heard.filter(({ role }) => role !== 'publisher');
  if (watchers.some(({ isConfirmed }) => isConfirmed)) return warnings;
  const [message, next] =
    watchers.length > 0
      ? ['no auditor or monitor is confirmed, and anyone can pose as one', `To confirm one, ${CONFIRM}.`]
      : [
          'no auditor or monitor is connected, so tampering may go unnoticed',
          `Start qed agent auditor, and ${CONFIRM}.`,
        ];
  return [{ code: 'no-agents', message, next }, ...warnings];
}

function alertWarnings(alerts: readonly Alert[]): Finding[] {
  const findings = alerts.filter(({ mayBeOpen }) => mayBeOpen).map(warningOf);
  return [...new Map(findings.map((one) => [one.message, one])).values()];
}

function warningOf({ agent, unverified }: Alert): Finding {
  if (unverified === null) {
    const message = `${agent} has recently raised an alert, and is not connected to report its state`;
    return { code: 'agent-degraded', message, next: `Run qed agent status on the host of ${agent}.` };
  }
  return {
    code: 'alert-unverified',
    message: `a stored alert claims tampering in the name of ${agent}, but ${unverified}`,
    next: `Run qed agent status on the host of ${agent}. If it has no case, restrict writes to the store with an API key. This warning ends 15 minutes after the time of the alert.`,
  };
}

function storeWarnings(stores: AgentsReport['stores']): Finding[] {
  const code = 'alerts-unavailable';
  if (stores.length === 0) {
    const next = 'Start the nodes with --mirror-url, and the agents with --alertsUrls, set to a qed store.';
    return [
      { code, message: 'stored alerts were not checked, because the node knows no snapshot store', next },
    ];
  }
  const next = 'Start the store, or correct --mirror-url.';
  return stores.flatMap(({ url, error }) =>
    error === null ? [] : [{ code, message: `cannot read the alerts of ${url}: ${error}`, next }],
  );
}
