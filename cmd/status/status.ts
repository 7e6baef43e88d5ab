// qed status: asks every member for its own state, so it works without a leader.
import { type InferredOptionTypes } from 'yargs';
import { type z } from 'zod';
import { isLoopbackUrl } from '../../src/core/base/address.ts';
import { get } from '../../src/core/verify/live/caller.ts';
import { agentsReport } from '../../src/server/api/status/agents.ts';
import { collectReports, faultOf } from '../../src/server/api/status/collect.ts';
import {
  diagnose,
  reportSchema,
  type Diagnosis,
  type NodeSummary,
} from '../../src/server/api/status/diagnose.ts';
import {
  formatDisk,
  formatHealth,
  formatKind,
  formatQuorum,
  formatState,
} from '../../src/server/api/status/format.ts';
import { mgmtOptions, parseResponse } from '../cli/admin.ts';
import { print, type Command } from '../cli/command.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { formatTable } from '../cli/table.ts';
import { SUMMARIES } from '../cli/summaries.ts';
import { configuredEndpoint, mgmtTarget, sendAdminRequest } from '../client/admin-request.ts';
import { dirFlag } from '../cluster/flags.ts';
import { DEFAULT_DIRECTORY, openCluster } from '../cluster/local/layout.ts';

const EXIT_CODES = {
  healthy: 0,
  degraded: 1,
  tampering: 1,
  unavailable: EXIT_INCOMPLETE,
  unknown: EXIT_INCOMPLETE,
};
/** The rest are in --json. */
const ALERTS_SHOWN = 5;

/** The warnings that every new node has, and what their next steps achieve. */
const TRIAL_STEPS = new Map([
  ['no-agents', 'To detect tampering'],
  ['alerts-unavailable', 'To keep alerts'],
]);

const options = {
  ...mgmtOptions,
  'mgmt-endpoint': {
    ...mgmtOptions['mgmt-endpoint'],
    alias: 'e',
    defaultDescription: 'QED_ENDPOINT, or 127.0.0.1:8700',
    describe:
      'API or management addresses, tried in order; other members are asked at their management address',
  },
} as const;

export const statusCommand: Command<typeof options> = {
  command: 'status',
  describe: SUMMARIES.status,
  options,
  epilogue:
    'Without a leader, use a local key.\nExit codes: 0 healthy (even with warnings), 1 degraded or tampering, 2 unavailable or unknown, 64 usage error.',
  examples: [
    ['$0 status -k "$KEY"', 'show the cluster of the node at 127.0.0.1:8700'],
    ['$0 status -k "$KEY" --mgmt-endpoint 10.0.0.1:8700,10.0.0.2:8700', 'use the first reachable node'],
  ],
  async run(flags, context) {
    const local = flags.json ? undefined : findLocalCluster();
    if (local && (flags['mgmt-endpoint'] ?? configuredEndpoint()) === undefined)
      context.err(`Asking the default address. For the local cluster, run qed cluster status${local.flag}.`);
    const { diagnosis, isTrial } = await collect(flags, context);
    print(context, flags.json, diagnosis, formatDiagnosis(diagnosis, { isTrial }));
    if (local?.origin === diagnosis.origin && diagnosis.problems.length > 0)
      context.err(`This is a local cluster: start a process with qed cluster start-node NAME${local.flag}.`);
    context.exit(EXIT_CODES[diagnosis.health]);
  },
};

/** The cluster of qed cluster in or below the working directory. Its nodes use other ports. */
function findLocalCluster(): { readonly origin: string; readonly flag: string } | undefined {
  for (const directory of [DEFAULT_DIRECTORY, '.']) {
    try {
      return { origin: openCluster(directory).origin, flag: dirFlag(directory) };
    } catch {
      // There is none, or qed cluster could not read it either.
    }
  }
  return undefined;
}

async function collect(
  flags: InferredOptionTypes<typeof mgmtOptions>,
  context: ProcessContext,
): Promise<{ readonly diagnosis: Diagnosis; readonly isTrial: boolean }> {
  const seeds = await mgmtTarget(flags, context, configuredEndpoint());
  const scheme = seeds.endpoints.some((url) => url.startsWith('https:')) ? 'https' : 'http';

  async function request<Schema extends z.ZodType>(schema: Schema, path: string, target = seeds) {
    return parseResponse(schema, await sendAdminRequest(target, flags, context, get(path)));
  }

  const first = await request(reportSchema, '/members');
  const responses = collectReports(first, ({ mgmtAddr }) =>
    request(reportSchema, '/members', { ...seeds, endpoints: [`${scheme}://${mgmtAddr}`], once: true }),
  );
  const [reports, watchers] = await Promise.all([responses, request(agentsReport, '/alerts').catch(faultOf)]);
  const diagnosis = diagnose(reports, watchers);
  // An agent or a store that is set up, but fails, deserves its warning on any node.
  const isUnwatched = 'stores' in watchers && watchers.stores.length === 0 && !watchers.agents?.length;
  const needsNoKey = flags['api-key'] === undefined;
  return { diagnosis, isTrial: needsNoKey && isUnwatched && isLocalOnly(diagnosis) };
}

/** True for a single node at a loopback address, without an archive. */
function isLocalOnly({ nodes: [node, ...others] }: Diagnosis): boolean {
  if (others.length > 0 || node?.status?.archivedEvents !== null) return false;
  const url = `http://${node.httpAddr}`;
  return URL.canParse(url) && isLoopbackUrl(url);
}

export function formatDiagnosis(diagnosis: Diagnosis, { isTrial = false } = {}): string {
  const { origin, health, events, clusterVersion, archiveLag, nodes, agents, problems } = diagnosis;
  const steps = diagnosis.warnings.filter(({ code }) => isTrial && TRIAL_STEPS.has(code));
  const warnings = diagnosis.warnings.filter((one) => !steps.includes(one));
  const head = ['NODE', 'ADDRESS', 'ROLE', 'STATE', 'VERSION', 'DISK FREE', 'EVENTS BEHIND'];
  const lines = [
    formatTable([head, ...nodes.map((node) => rowOf(node, events))]),
    '',
    `Origin:  ${origin}`,
    `Cluster: ${health}${health === 'healthy' && warnings.length > 0 ? ', with warnings' : ''}`,
    `Events:  ${events}${archiveLag === null ? '' : ` (${archiveLag} not archived yet)`}`,
    `Quorum:  ${formatQuorum(diagnosis)}`,
  ];
  if (agents.length > 0)
    lines.push(
      `Agents:  ${agents.map((one) => `${one.name} (${formatHealth(one)}, heard ${one.silentSeconds} s ago)`).join(', ')}`,
    );
  if (nodes.some(({ status }) => status && status.peerVersion > clusterVersion))
    lines.push(`Upgrade: the cluster stays at version ${clusterVersion} until all members are upgraded`);
  for (const note of diagnosis.notes) lines.push(`Note:    ${note}`);
  for (const { nodeId, code, message, next } of problems)
    lines.push('', `${nodeId ?? 'cluster'}: ${message} (${code})`, `  Next: ${next}`);
  for (const { code, message, next } of warnings)
    lines.push('', `warning: ${message} (${code})`, `  Next: ${next}`);
  if (steps.length > 0) lines.push('', 'This is a trial node, which no auditor checks. Next steps:');
  for (const { code, next } of steps) lines.push(`  ${TRIAL_STEPS.get(code)!}: ${next}`);
  // Reports must not control the terminal.
  return [...lines, ...alertLines(diagnosis)].join('\n').replaceAll(/(?!\n)\p{Control}/gu, ' ');
}

function alertLines({ alerts, alertsOmitted }: Diagnosis): string[] {
  if (!alerts?.length) return [];
  const shown = alerts.slice(0, ALERTS_SHOWN);
  return [
    '',
    `Latest alerts, open or resolved (${shown.length} of ${alerts.length + alertsOmitted}):`,
    ...shown.map((one) =>
      `  ${new Date(one.time).toISOString()}  ${one.agent}  ${formatKind(one)}: ${one.message}`.replaceAll(
        '\n',
        ' ',
      ),
    ),
  ];
}

function rowOf(node: NodeSummary, events: number): string[] {
  const { nodeId, httpAddr, role, eventsBehind, status } = node;
  const state = formatState(node, events);
  return [
    nodeId,
    httpAddr,
    role,
    state,
    status?.software ?? '-',
    formatDisk(node) ?? '-',
    String(eventsBehind ?? '-'),
  ];
}
