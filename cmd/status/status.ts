// qed status: asks every member for its own state, so it works without a leader.
import { type InferredOptionTypes } from 'yargs';
import { QedError } from '../../src/base/errors.ts';
import { get } from '../../src/client/session.ts';
import { mgmtOptions, parseResponse } from '../cli/admin.ts';
import { print, type Command } from '../cli/command.ts';
import { EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { formatTable } from '../cli/table.ts';
import { configuredEndpoint, infoResponse, mgmtTarget, sendAdminRequest } from '../client/admin-request.ts';
import {
  diagnose,
  newestReport,
  reportSchema,
  type Diagnosis,
  type Fault,
  type Member,
  type NodeSummary,
  type Report,
  type Responses,
} from './diagnose.ts';

const MEMBERS_MAX = 64;
const EXIT_CODES = { healthy: 0, degraded: 1, unavailable: EXIT_INCOMPLETE };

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
  describe: 'Show the state of each node, and the next step for each problem',
  options,
  epilogue:
    'Without a leader, use a local key.\nExit codes: 0 healthy, 1 degraded, 2 unavailable or unknown, 64 usage error.',
  examples: [
    ['$0 status -k "$KEY"', 'show the cluster of the node at 127.0.0.1:8700'],
    ['$0 status -k "$KEY" --mgmt-endpoint 10.0.0.1:8700,10.0.0.2:8700', 'use the first reachable node'],
  ],
  async run(flags, context) {
    const { origin, responses } = await collect(flags, context);
    const diagnosis = diagnose(responses);
    print(context, flags.json, { origin, ...diagnosis }, formatDiagnosis(diagnosis, origin));
    context.exit(EXIT_CODES[diagnosis.health]);
  },
};

async function collect(
  flags: InferredOptionTypes<typeof mgmtOptions>,
  context: ProcessContext,
): Promise<{ origin: string; responses: Responses }> {
  const seeds = await mgmtTarget(flags, context, configuredEndpoint());
  const scheme = seeds.endpoints.some((url) => url.startsWith('https:')) ? 'https' : 'http';

  async function fetchReport(endpoints: readonly string[], once: boolean): Promise<Report> {
    const target = { ...seeds, endpoints, once };
    return parseResponse(reportSchema, await sendAdminRequest(target, flags, context, get('/members')));
  }

  async function ask({ nodeId, mgmtAddr }: Member): Promise<Report | Fault> {
    try {
      const report = await fetchReport([`${scheme}://${mgmtAddr}`], true);
      if (report.nodeId === nodeId) return report;
      return { code: 'unreachable', message: `${mgmtAddr} now belongs to ${report.nodeId}` };
    } catch (error) {
      if (!(error instanceof QedError)) throw error;
      return { code: error.code, message: error.message, hint: error.hint };
    }
  }

  const first = await fetchReport(seeds.endpoints, false);
  const { origin } = parseResponse(infoResponse, await sendAdminRequest(seeds, flags, context, get('/info')));
  const responses = new Map<string, Report | Fault>([[first.nodeId, first]]);
  // The first node may have missed membership changes.
  for (;;) {
    const missing = newestReport(responses).members.filter(({ nodeId }) => !responses.has(nodeId));
    if (missing.length === 0) return { origin, responses };
    if (responses.size + missing.length > MEMBERS_MAX)
      throw new QedError('server-failed', `the nodes report more than ${MEMBERS_MAX} members`);
    const received = await Promise.all(missing.map(ask));
    for (const [at, { nodeId }] of missing.entries()) responses.set(nodeId, received[at]!);
  }
}

export function formatDiagnosis(
  { health, events, clusterVersion, archiveLag, nodes, problems }: Diagnosis,
  origin: string,
): string {
  const head = ['NODE', 'ADDRESS', 'ROLE', 'STATE', 'VERSION', 'DISK FREE', 'EVENTS BEHIND'];
  const lines = [
    formatTable([head, ...nodes.map((node) => rowOf(node, events))]),
    '',
    `Origin:  ${origin}`,
    `Cluster: ${health}`,
    `Events:  ${events}${archiveLag === null ? '' : ` (${archiveLag} not archived yet)`}`,
  ];
  if (nodes.some(({ status }) => status && status.peerVersion > clusterVersion))
    lines.push(`Upgrade: the cluster stays at version ${clusterVersion} until all members are upgraded`);
  for (const { nodeId, code, message, next } of problems)
    lines.push('', `${nodeId ?? 'cluster'}: ${message} (${code})`, `  Next: ${next}`);
  // Reports must not control the terminal.
  return lines.join('\n').replaceAll(/(?!\n)\p{Control}/gu, ' ');
}

function rowOf(
  { nodeId, httpAddr, role, state, eventsBehind, status }: NodeSummary,
  events: number,
): string[] {
  const hasProgress = status && events > 0 && (state === 'joining' || state === 'catching up');
  const disk = status?.disk;
  return [
    nodeId,
    httpAddr,
    role,
    hasProgress ? `${state} (${percent(status.events, events)})` : state,
    status?.software ?? '-',
    disk ? `${(disk.free / 1e9).toFixed(1)} GB (${percent(disk.free, disk.total)})` : '-',
    String(eventsBehind ?? '-'),
  ];
}

const percent = (part: number, whole: number): string => `${Math.floor((100 * part) / whole)}%`;
