// The state of the whole cluster for the console, which may contact only the node that serves it.
import { z } from 'zod';
import { QedError } from '../../../core/base/errors.ts';
import { type App } from '../../http-toolkit/create-server.ts';
import { type Node } from '../../runtime/node.ts';
import { describeMembers } from '../members-route.ts';
import { type StatusOptions } from '../node-status.ts';
import { agentsReport, reportAgents, type AgentSources } from './agents.ts';
import { collectReports } from './collect.ts';
import {
  diagnose,
  reportSchema,
  stepAfterRemoval,
  type Member,
  type Report,
  type Responses,
} from './diagnose.ts';
import { call, route, type PeerRoute } from '../../consensus/peers/peer-call.ts';
import { PEER_API } from '../../runtime/peer-api.ts';

/** Both routes must work without a leader. */
const config = { scope: 'admin', consistency: 'stale' } as const;

/** Answers peers with what GET /members returns. `running` is undefined during startup. */
export function reportRoute(
  running: () => { readonly node: Node; readonly options: StatusOptions } | undefined,
): PeerRoute {
  return route(PEER_API.report, () => {
    const current = running();
    if (!current) throw new QedError('unreachable', 'the node is starting');
    return describeMembers(current.node, current.options);
  });
}

/**
 * Collects this node's report, and those of its peers. Rejects with `node-removed` if this node is
 * no longer a member, and so can say nothing about the cluster.
 */
export async function askMembers(node: Node, options: StatusOptions): Promise<Responses> {
  async function fetchReport({ nodeId }: Member): Promise<Report> {
    const peer = node.cluster.peers().find((one) => one.nodeId === nodeId);
    if (!peer) throw new QedError('unreachable', `${node.identity.nodeId} does not know this member yet`);
    const report = reportSchema.safeParse(await call(peer, PEER_API.report, {}));
    if (!report.success) throw new QedError('server-failed', 'the node sent a malformed report');
    return report.data;
  }

  const own = reportSchema.parse(await describeMembers(node, options));
  if (own.status.error?.code === 'node-removed') throw removal(own.nodeId);
  const responses = await collectReports(own, fetchReport);
  // A peer's refusal is about its caller, which may not have noticed its removal yet.
  const isRefused = [...responses.values()].some((one) => 'code' in one && one.code === 'node-removed');
  if (isRefused) throw removal(own.nodeId);
  return responses;
}

function removal(nodeId: string): QedError {
  return new QedError('node-removed', 'this node was removed from its cluster', {
    hint: stepAfterRemoval(nodeId),
  });
}

export function statusRoutes(app: App, node: Node, options: StatusOptions & AgentSources): void {
  const agents = () =>
    reportAgents({ origin: node.identity.origin, vkey: node.identity.signer.vkey }, options);

  app.get(
    '/alerts',
    {
      config,
      schema: {
        tags: ['node'],
        operationId: 'listAlerts',
        summary: 'List the agents in gossip, and their alerts in the snapshot stores',
        response: { 200: agentsReport },
      },
    },
    agents,
  );
  app.get(
    '/status',
    {
      config,
      schema: {
        tags: ['node'],
        operationId: 'getStatus',
        summary: 'Get the state of all members and agents, as seen from this node',
        response: { 200: z.looseObject({}).describe('the output of qed status --json') },
      },
    },
    async () => diagnose(...(await Promise.all([askMembers(node, options), agents()]))),
  );
}
