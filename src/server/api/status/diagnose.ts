// Combines the reports of all members into the state of the cluster, its problems and remedies.
// This is the only judgement: qed status and the console both display its result.
import { z } from 'zod';
import { APPLY_SETTINGS } from '../../http-toolkit/apply-settings.ts';
import { nodeStatus, OLD_DATA, type NodeStatus } from '../node-status.ts';
import { diagnoseAgents, type AgentsDiagnosis, type Finding } from './diagnose-agents.ts';
import { type AgentsReport } from './agents.ts';
import { describeGaps } from '../../storage/sealed/gaps.ts';

export const reportSchema = z.object({
  vkey: z.string(),
  nodeId: z.string(),
  nodeKey: z.string(),
  leaderId: z.string().nullable(),
  term: z.int(),
  status: nodeStatus,
  members: z.array(
    z.object({
      nodeId: z.string(),
      nodeKey: z.string(),
      raftAddr: z.string(),
      httpAddr: z.string(),
      mgmtAddr: z.string(),
      isVoter: z.boolean(),
      eventsBehind: z.int().nullable(),
    }),
  ),
});

export type Report = z.output<typeof reportSchema>;
export type Member = Report['members'][number];
export type Fault = NodeStatus['warnings'][number];
/** By node ID: its report, or why there is none. */
export type Responses = ReadonlyMap<string, Report | Fault>;

export interface NodeSummary extends Omit<Member, 'isVoter'> {
  readonly role: 'leader' | 'follower' | 'learner';
  /** The node's condition. With `unknown`, it sent no readable report, but may be working. */
  readonly state: 'ready' | 'not ready' | 'joining' | 'catching up' | 'unreachable' | 'unknown';
  readonly status: NodeStatus | null;
}

export interface Problem extends Finding {
  /** Null for the whole cluster. */
  readonly nodeId: string | null;
}

export interface Diagnosis extends Omit<AgentsDiagnosis, 'tampering'> {
  readonly origin: string;
  /** The overall result. `healthy` covers only what was checked; `warnings` names the rest. */
  readonly health: 'healthy' | 'degraded' | 'unavailable' | 'unknown' | 'tampering';
  readonly leaderId: string | null;
  readonly events: number;
  readonly clusterVersion: number;
  /** Events not yet archived. Null without an archive, or without the leader, which writes it. */
  readonly archiveLag: number | null;
  /** How many more nodes can fail while a majority of the voters stays ready. */
  readonly failuresTolerated: number;
  readonly nodes: readonly NodeSummary[];
  readonly problems: readonly Problem[];
}

const DISK_FREE_MIN = 0.1;

/** The report with the newest membership: a partitioned node may still believe that it leads. */
export function newestReport(responses: Responses): Report {
  const leads = ({ nodeId, leaderId }: Report): number => Number(nodeId === leaderId);
  return [...responses.values()]
    .filter((response) => 'status' in response)
    .reduce((best, one) => ((one.term - best.term || leads(one) - leads(best)) > 0 ? one : best));
}

/** Needs a response for every member of the newest report. */
export function diagnose(responses: Responses, agentsReport: AgentsReport | Fault): Diagnosis {
  const { tampering, ...agents } = diagnoseAgents(agentsReport);
  const { vkey, leaderId, status } = newestReport(responses);
  const { events, nodes, isAvailable, problems } = diagnoseMembers(responses);
  const unread = nodes.filter(({ state }) => state === 'unknown').map(({ nodeId }) => nodeId);
  const all = [
    ...tampering.map((one) => ({ nodeId: null, ...one })),
    ...problems,
    ...(leaderId === null ? [noLeader(unread, unreachedMajority(nodes), problems)] : []),
  ];
  const archived = nodes.find(({ role }) => role === 'leader')?.status?.archivedEvents ?? null;
  const withoutReadyNode = unread.length > 0 ? 'unknown' : 'unavailable';
  const health = isAvailable ? (all.length > 0 ? 'degraded' : 'healthy') : withoutReadyNode;
  return {
    origin: vkey.split('+')[0]!,
    health: tampering.length > 0 ? 'tampering' : health,
    leaderId,
    events,
    clusterVersion: status.clusterVersion,
    archiveLag: archived === null ? null : Math.max(0, events - archived),
    failuresTolerated: failuresTolerated(nodes),
    nodes,
    problems: all,
    ...agents,
    warnings: [
      ...nodes.flatMap(retryWarnings),
      ...nodes.flatMap(strangerWarnings),
      ...nodes.flatMap(lossWarnings),
      ...nodes.flatMap(oldDataWarnings),
      ...expiryWarnings(status),
      ...agents.warnings,
    ],
  };
}

/** The state and the problems of each member. Needs a response for each, like `diagnose`. */
export function diagnoseMembers(responses: Responses) {
  const { members, leaderId } = newestReport(responses);
  const events = Math.max(...[...responses.values()].map((one) => ('status' in one ? one.status.events : 0)));
  const nodes = members.map((member) => summarize(member, responses.get(member.nodeId)!, leaderId, events));
  const isAvailable = nodes.some(({ state }) => state === 'ready');
  const problems = [...responses].flatMap(([nodeId, response]) => {
    const node = nodes.find((one) => one.nodeId === nodeId);
    return problemsOf(nodeId, node, response, isAvailable);
  });
  return { events, nodes, isAvailable, problems };
}

/** Nodes on etcd can run without a majority, but need one after each start and etcd outage. */
function failuresTolerated(nodes: readonly NodeSummary[]): number {
  const voters = nodes.filter(({ role }) => role !== 'learner');
  const majority = Math.floor(voters.length / 2) + 1;
  return Math.max(0, voters.filter(({ state }) => state === 'ready').length - majority);
}

/**
 * The unreachable voters, if the others are no majority, and otherwise nothing. Whoever asked then
 * cannot tell whether those voters are down, or are working on the other side of a partition.
 */
export function unreachedMajority(nodes: readonly NodeSummary[]): string[] {
  const voters = nodes.filter(({ role }) => role !== 'learner');
  const unreached = voters.filter(({ state }) => state === 'unreachable').map(({ nodeId }) => nodeId);
  return 2 * unreached.length >= voters.length ? unreached : [];
}

/** The problems of one node, from its own report alone. */
export function diagnoseNode(report: Report): Finding[] {
  const { nodeId, members, leaderId, status } = report;
  const member = members.find((one) => one.nodeId === nodeId);
  const node = member && summarize(member, report, leaderId, status.events);
  return problemsOf(nodeId, node, report, node?.state === 'ready');
}

function problemsOf(
  nodeId: string,
  node: NodeSummary | undefined,
  response: Report | Fault,
  isAvailable: boolean,
): (Problem & { readonly nodeId: string })[] {
  return faultsOf(node, response).map((fault) => ({
    nodeId,
    code: fault.code,
    message: fault.message,
    next: nextStep(nodeId, fault, isAvailable, node?.role === 'learner'),
  }));
}

/** A duty that still has time pages nobody, but the operator may want to know the cause now. */
function retryWarnings({ nodeId, status }: NodeSummary): Finding[] {
  const { retrying = [] } = status ?? {};
  return retrying.map(({ code, message, hint = '' }) => ({
    code,
    message: `${nodeId}: ${message}`,
    next: hint,
  }));
}

/** An accepted loss may last for ever, and must not hide problems or block a rolling restart. */
function lossWarnings({ nodeId, status }: NodeSummary): Finding[] {
  const { entries = [], payloads = [] } = status?.lost ?? {};
  const losses = [
    ...(entries.length > 0 ? [describeGaps(entries)] : []),
    ...(payloads.length > 0 ? [`some payloads of ${describeGaps(payloads)}`] : []),
  ];
  const next = `The loss was accepted. If you find a backup, run qed archive repair --from BACKUP on ${nodeId}.`;
  return losses.map((message) => ({ code: 'events-lost', message: `${nodeId}: ${message}`, next }));
}

/**
 * The operator may keep old data as evidence, while the health URL must still show real problems.
 */
function oldDataWarnings({ status }: NodeSummary): Finding[] {
  const found = status?.warnings.filter(({ code }) => code === OLD_DATA) ?? [];
  return found.map(({ code, message, hint = '' }) => ({ code, message, next: hint }));
}

const STRANGER_HINT =
  'Let only members reach --raft-addr. Unless the peer is a node of your own, replace the signing key: see docs/guides/recovery.md. This report ends an hour after the last connection, or when the node restarts.';

/** A refused stranger has changed nothing, and must not be able to block a rolling restart. */
function strangerWarnings({ nodeId, status }: NodeSummary): Finding[] {
  const refused = status?.strangers?.filter(({ wasAdmitted }) => !wasAdmitted) ?? [];
  if (refused.length === 0) return [];
  const message = `${nodeId}: refused ${describeStrangers(refused)}`;
  return [{ code: 'stranger-refused', message, next: STRANGER_HINT }];
}

function strangerFaults({ strangers = [] }: NodeStatus): Fault[] {
  const admitted = strangers.filter(({ wasAdmitted }) => wasAdmitted);
  if (admitted.length === 0) return [];
  const message = `admitted for an election, and then dropped, ${describeStrangers(admitted)}`;
  return [{ code: 'stranger-admitted', message, hint: `Check that you know every member. ${STRANGER_HINT}` }];
}

function describeStrangers(strangers: NonNullable<NodeStatus['strangers']>): string {
  const addresses = new Set(strangers.map(({ address }) => address));
  return `a peer at ${[...addresses].join(', ')} that holds the signing key but is not a member`;
}

function expiryWarnings({ expiringKeys = [] }: NodeStatus): Finding[] {
  return expiringKeys.map(({ name, expiresAt }) => ({
    code: 'key-expiring',
    message: `the API key ${name} is not valid after ${new Date(expiresAt).toISOString()}`,
    next: `Move its clients to a new key and run qed key revoke ${name}, or run qed key rotate ${name} --ttl 90d.`,
  }));
}

const NO_LEADER: Problem = {
  nodeId: null,
  code: 'no-leader',
  message: 'there is no leader',
  next: 'Start a majority of the nodes, or of etcd; until then, read with --stale. If their data is lost, see qed recover --help.',
};

/** Does not mention recovery while other nodes may be accepting appends, which it would lose. */
function noLeader(
  unread: readonly string[],
  unreached: readonly string[],
  problems: readonly Problem[],
): Problem {
  const message = 'no node that has reported knows a leader';
  if (unread.length > 0)
    return {
      ...NO_LEADER,
      message,
      next: `The cluster may be working. Run qed status on ${unread.join(' or ')}.`,
    };
  const incompatibility = problems.find(({ code }) => code === 'peer-incompatible');
  if (incompatibility) return { ...NO_LEADER, message, next: incompatibility.next };
  if (unreached.length === 0) return NO_LEADER;
  const check = `First run qed status on ${unreached.join(' or ')}. If that command shows a leader, repair only the network.`;
  const next = `${check} Otherwise start a majority of the nodes; until then, read with --stale. If their data is lost, see qed recover --help.`;
  return { ...NO_LEADER, message, next };
}

function summarize(
  { isVoter, ...member }: Member,
  response: Report | Fault,
  leaderId: string | null,
  events: number,
): NodeSummary {
  const role = member.nodeId === leaderId ? 'leader' : isVoter ? 'follower' : 'learner';
  if (!('status' in response))
    return {
      ...member,
      role,
      state: response.code === 'unreachable' ? 'unreachable' : 'unknown',
      status: null,
    };
  const { status } = response;
  return { ...member, role, state: stateOf(response, isVoter), eventsBehind: events - status.events, status };
}

function stateOf(
  { leaderId, status: { error, isCatchingUp } }: Report,
  isVoter: boolean,
): NodeSummary['state'] {
  if (!error) return isVoter ? 'ready' : 'joining';
  if (!isCatchingUp || error.code !== 'busy' || leaderId === null) return 'not ready';
  return isVoter ? 'catching up' : 'joining';
}

function faultsOf(node: NodeSummary | undefined, response: Report | Fault): readonly Fault[] {
  if (!('status' in response)) return node ? [response] : [];
  if (!node) return [{ code: 'node-removed', message: 'the node is running, but is not a member' }];
  const { error, warnings, disk } = response.status;
  const faults: Fault[] = [];
  if (node.state === 'joining' || node.state === 'catching up')
    faults.push({ code: 'catching-up', message: `the node is ${node.state}` });
  else if (error?.code === 'busy' && response.leaderId === null)
    faults.push({ code: 'no-leader', message: 'the node is waiting for a leader' });
  else if (error) faults.push(error);
  if (disk && disk.free < disk.total * DISK_FREE_MIN && error?.code !== 'store-full')
    faults.push({ code: 'disk-low', message: `less than ${DISK_FREE_MIN * 100}% of the disk is free` });
  return [...faults, ...strangerFaults(response.status), ...warnings.filter(({ code }) => code !== OLD_DATA)];
}

export function stepAfterRemoval(nodeId: string): string {
  return `Stop ${nodeId}. To rejoin, run qed rebuild on it and start it.`;
}

function nextStep(nodeId: string, { code, hint }: Fault, isAvailable: boolean, isLearner: boolean): string {
  switch (code) {
    case 'unreachable': {
      const restart = isLearner
        ? `If ${nodeId} is running, wait: it responds once it has copied the log. Otherwise start it.`
        : `Run qed start on ${nodeId}, or check the network.`;
      return isAvailable ? `${restart} If it is lost, run qed member remove ${nodeId}.` : restart;
    }
    case 'server-failed':
      return `Run qed status on ${nodeId}, whose build may differ from this one, and read its log.`;
    case 'key-unconfirmed':
      return `Repeat qed status with a local key of ${nodeId}.`;
    case 'no-leader':
      return `Check that ${nodeId} can reach a majority of the nodes at their --raft-addr, or etcd.`;
    case 'catching-up':
      return 'Keep the other nodes running, and repeat qed status.';
    case 'node-removed':
      return stepAfterRemoval(nodeId);
    case 'disk-low':
      return 'Enlarge the disk. To limit its growth, run qed retention set --lifetime.';
    case 'block-damaged':
      return `Repair is automatic. If this persists, run qed archive repair on ${nodeId}.`;
    case 'record-malformed':
      return `Keep the log of ${nodeId} for investigation, and run qed audit.`;
    case 'store-corrupt':
    case 'diverged':
      return `Run qed rebuild on ${nodeId} and restart it. If no other node has the log, see qed recover --help.`;
    default:
      return hint ?? `Read the log of ${nodeId}, correct the cause, and restart it. ${APPLY_SETTINGS}`;
  }
}
