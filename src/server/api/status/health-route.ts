// GET /health of a node: the problems that qed status finds with it, without their details.
// With ?scope=cluster, the response has the problems of all members.
import { hasCode } from '../../../core/base/errors.ts';
import { fieldOf } from '../../../core/base/json.ts';
import { type App } from '../../http-toolkit/create-server.ts';
import { healthRoute, type HealthProblem } from '../../http-toolkit/monitoring-routes.ts';
import { DUTIES, overdueProblem, type DutyName } from '../../runtime/duties.ts';
import { type Node } from '../../runtime/node.ts';
import { describeMembers } from '../members-route.ts';
import { type StatusOptions } from '../node-status.ts';
import { type Finding } from './diagnose-agents.ts';
import {
  diagnoseMembers,
  diagnoseNode,
  reportSchema,
  stepAfterRemoval,
  unreachedMajority,
  type Fault,
  type Report,
} from './diagnose.ts';
import { askMembers } from './routes.ts';

/** Anyone may ask, and a report reads the database, so requests share one for this long. */
const REUSE_MS = 500;

const OVERDUE = (Object.keys(DUTIES) as DutyName[]).map(overdueProblem);

const MESSAGES: Readonly<Record<string, string>> = {
  ...Object.fromEntries(OVERDUE.map(({ code, message }) => [code, message])),
  'disk-low': 'the disk is nearly full',
  'store-full': 'the disk is full, so appends have stopped',
  'archive-incomplete': 'the archive lacks payloads',
  'archive-unconfigured': 'the node runs without the archive of its log',
  'archive-unwritten': 'the node has not written its archive since it skipped the check',
  'block-damaged': 'a file of the log is missing or corrupt',
  'data-edited': 'someone has edited a file of the log',
  'data-deleted': 'someone has deleted a file of the log',
  'clock-differs': "the clock is minutes away from the bucket's",
  'expiry-paused': 'expiry is paused after a recovery, until an administrator confirms it',
  'payload-withheld': 'payloads are missing',
  'other-cluster': 'another cluster serves a second log with the same signing key',
  'catching-up': 'the node is catching up',
  'no-leader': 'the node is waiting for a leader',
};

export async function findProblems(node: Node, options: StatusOptions): Promise<readonly HealthProblem[]> {
  const report = reportSchema.parse(await describeMembers(node, options));
  return diagnoseNode(report).map((found) => withoutDetails(found, report));
}

/**
 * The problems of every member, for a monitor that reaches any one of them through a proxy. A node
 * that was removed, or is cut off from the majority, speaks only of itself: the others may be fine.
 */
async function findClusterProblems(node: Node, options: StatusOptions): Promise<readonly HealthProblem[]> {
  const { nodeId } = node.identity;
  const responses = await askMembers(node, options).catch((error: unknown) => {
    if (!hasCode(error, 'node-removed')) throw error;
  });
  if (!responses) return [removed(nodeId)];
  const { nodes, problems } = diagnoseMembers(responses);
  const unreached = unreachedMajority(nodes);
  const describe = (found: (typeof problems)[number]): HealthProblem => {
    const problem = withoutDetails(found, responses.get(found.nodeId)!);
    return responses.size > 1 ? { ...problem, message: `${found.nodeId}: ${problem.message}` } : problem;
  };
  if (unreached.length === 0) return problems.map(describe);
  const own = problems.filter((found) => found.nodeId === nodeId && found.code !== 'no-leader');
  return [cutOff(nodeId, unreached), ...own.map(describe)];
}

function removed(nodeId: string): HealthProblem {
  return {
    code: 'node-removed',
    message: `${nodeId}: the node was removed from its cluster`,
    remedy: stepAfterRemoval(nodeId),
  };
}

function cutOff(nodeId: string, unreached: readonly string[]): HealthProblem {
  return {
    code: 'no-majority',
    message: `${nodeId}: the node cannot reach a majority of the voters`,
    remedy: `Check that ${nodeId} can reach ${unreached.join(' and ')} at --raft-addr, and start any node that is stopped. For details, run qed status.`,
  };
}

function withoutDetails({ code, next }: Finding, response: Report | Fault): HealthProblem {
  // A hint that ends with a command has no full stop.
  const remedy = `${next}${next.endsWith('.') ? '' : '.'} For details, run qed status.`;
  if (!('status' in response)) return { code, message: 'the node does not respond to its peers', remedy };
  const general = code === response.status.error?.code ? 'the node cannot serve' : 'the node is degraded';
  return { code, message: MESSAGES[code] ?? general, remedy };
}

export function nodeHealthRoute(app: App, node: Node, options: StatusOptions): void {
  const ofNode = shared(() => findProblems(node, options));
  const ofCluster = shared(() => findClusterProblems(node, options));
  healthRoute(app, ({ query }) => (fieldOf(query, 'scope') === 'cluster' ? ofCluster() : ofNode()));
}

function shared<Result>(find: () => Promise<Result>): () => Promise<Result> {
  let latest: Promise<Result> | undefined;
  let staleAt = 0;
  return () => {
    if (latest && performance.now() < staleAt) return latest;
    staleAt = Infinity;
    return (latest = find().finally(() => (staleAt = performance.now() + REUSE_MS)));
  };
}
