// qed member: inspects and reconfigures a running cluster. Any node forwards changes to the leader.
import { z } from 'zod';
import { type Argv, type InferredOptionTypes } from 'yargs';
import { decodeHex } from '../../src/crypto/encoding.ts';
import { get, postJson } from '../../src/client/session.ts';
import { type ApiRequest } from '../../src/client/transport/request-retry.ts';
import { adminUrls, mgmtOptions, parseResponse, printUnverified, withExitCodes } from '../cli/admin.ts';
import { addCommand, print, type Command } from '../cli/command.ts';
import { splitList, usage } from '../cli/flags.ts';
import { formatTable } from '../cli/table.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { sendAdminRequest } from '../client/admin-request.ts';

const policyOptions = {
  ...mgmtOptions,
  'max-faulty': {
    type: 'number',
    describe: 'Malicious nodes to tolerate',
    defaultDescription: '1, or 0 for a single node',
  },
} as const;
const nodeOptions = { ...mgmtOptions, node: { type: 'string', describe: 'Node ID' } } as const;

const membersResponse = z.object({
  nodeId: z.string(),
  leaderId: z.string().nullable(),
  term: z.int(),
  committedIndex: z.int(),
  version: z.int().nullable(),
  members: z.array(
    z.object({
      nodeId: z.string(),
      nodeKey: z.string().regex(/^[0-9a-f]{64}$/),
      raftAddr: z.string(),
      httpAddr: z.string(),
      mgmtAddr: z.string(),
      isVoter: z.boolean(),
      isLeader: z.boolean(),
      roundTripMs: z.number().nullable(),
      matchIndex: z.int().nullable(),
      eventsBehind: z.int().nullish(),
    }),
  ),
});
const infoResponse = z.object({ vkey: z.string() });
const leaveResponse = z.object({ left: z.string() });
const leaderResponse = z.object({ leaderId: z.string().nullable() });
type MembersResponse = z.output<typeof membersResponse>;

const listCommand: Command<typeof mgmtOptions> = {
  command: 'list',
  describe: 'List the members with their roles and replication lag',
  options: mgmtOptions,
  positional: withExitCodes,
  examples: [
    ['$0 member list -k "$KEY"', 'query the node at 127.0.0.1:8700'],
    ['$0 member list -k "$KEY" --mgmt-endpoint 10.0.0.1:8700,10.0.0.2:8700', 'use the first reachable node'],
  ],
  async run(flags, context) {
    const response = parseResponse(membersResponse, await mgmtRequest(flags, context, get('/members')));
    const timeout = Math.min(flags.timeout, 2);
    const complete = await withReplicationLag(response, (endpoint) =>
      mgmtRequest({ ...flags, 'mgmt-endpoint': [endpoint], timeout }, context, get('/members'), {
        once: true,
      }),
    );
    print(context, flags.json, complete, `${formatTable(rowsOf(complete))}${describeProblems(complete)}`);
  },
};

const policy: Command<typeof policyOptions> = {
  command: 'policy',
  describe: "Print a policy that requires the members' cosignatures",
  options: policyOptions,
  positional: (command) =>
    withExitCodes(
      command.epilogue('Pass the file to clients and agents as --trust, and to nodes as --witness-policy.'),
    ),
  examples: [['$0 member policy -k "$KEY" > policy.txt', 'tolerate one malicious node']],
  async run(flags, context) {
    const response = parseResponse(membersResponse, await mgmtRequest(flags, context, get('/members')));
    const log = parseResponse(infoResponse, await mgmtRequest(flags, context, get('/info')));
    const text = await policyOf(response, log, flags['max-faulty']);
    print(context, flags.json, { policy: text }, text.trimEnd());
  },
};

const remove: Command<typeof nodeOptions> = {
  command: 'remove [node]',
  describe: 'Remove a node from its cluster, transferring leadership first if needed',
  options: nodeOptions,
  positional: withNode('Node to remove; defaults to the node at --mgmt-endpoint'),
  examples: [
    ['$0 member remove -k "$KEY" --mgmt-endpoint 10.0.0.3:8700', 'remove the node at that address'],
    ['$0 member remove node2 -k "$KEY"', 'remove node2 even if it is down; requires a quorum'],
  ],
  async run(flags, context) {
    // Failing over would remove a healthy node instead of the unreachable one.
    if (flags.node === undefined && splitList(flags['mgmt-endpoint']).length > 1)
      throw usage('specify the node to remove: --mgmt-endpoint has several addresses');
    const { left } = parseResponse(
      leaveResponse,
      await mgmtRequest(flags, context, postJson('/leave', nodeBody(flags.node))),
    );
    printUnverified(
      context,
      flags.json,
      { left },
      `${left} is no longer a member. Stop it; to rejoin, run qed rebuild.`,
    );
  },
};

const transfer: Command<typeof nodeOptions> = {
  command: 'transfer-leadership [node]',
  describe: 'Transfer leadership to another node',
  options: nodeOptions,
  positional: withNode('New leader; defaults to the most up-to-date node'),
  examples: [['$0 member transfer-leadership node1 -k "$KEY"', 'before upgrading the leader']],
  async run(flags, context) {
    const response = parseResponse(
      leaderResponse,
      await mgmtRequest(flags, context, postJson('/transfer-leadership', nodeBody(flags.node))),
    );
    printUnverified(context, flags.json, response, `${response.leaderId ?? 'another node'} leads.`);
  },
};

export function addMember(main: Argv, context: ProcessContext): Argv {
  return main.command('member', 'List and remove cluster members, or transfer leadership', (member) => {
    addCommand(member, listCommand, context);
    addCommand(member, policy, context);
    addCommand(member, remove, context);
    return addCommand(member, transfer, context).demandCommand(1);
  });
}

async function mgmtRequest(
  flags: InferredOptionTypes<typeof mgmtOptions>,
  context: ProcessContext,
  request: ApiRequest,
  { once = false } = {},
): Promise<unknown> {
  context.hideArguments('qed member');
  const hint =
    'Check that the node is running and that this is its management address (--mgmt-addr, port 8700 by default).';
  return await sendAdminRequest(
    { endpoints: adminUrls(flags, 'mgmt-endpoint'), hint, once },
    flags,
    context,
    request,
  );
}

function withNode(describe: string) {
  return (command: Argv): Argv => withExitCodes(command.positional('node', { type: 'string', describe }));
}

function nodeBody(node: string | undefined): unknown {
  return node === undefined ? {} : { nodeId: node };
}

/** Excludes learners. */
async function policyOf(
  { members: list }: MembersResponse,
  { vkey }: z.output<typeof infoResponse>,
  maxFaulty: number | undefined,
): Promise<string> {
  const { formatNodesPolicy } = await import('../../src/crypto/policy.ts');
  const { parseVkey } = await import('../../src/crypto/vkey.ts');
  const { verifierOf } = await import('../../src/node/publish/cosigning.ts');
  const nodes = list
    .filter(({ isVoter }) => isVoter)
    .map(({ nodeId, nodeKey }) => verifierOf({ nodeId, nodeKey: decodeHex(nodeKey)! }));
  return formatNodesPolicy(parseVkey(vkey), nodes, maxFaulty ?? Math.min(1, nodes.length - 1));
}

/** Adds each node's replication lag, which only the leader tracks. */
async function withReplicationLag(
  response: MembersResponse,
  fetchMembers: (endpoint: string) => Promise<unknown>,
): Promise<MembersResponse> {
  const leader = response.members.find(({ isLeader }) => isLeader);
  if (leader === undefined || leader.nodeId === response.nodeId) return response;
  const there = membersResponse.safeParse(await fetchMembers(leader.mgmtAddr).catch(() => undefined));
  const behind = new Map(there.data?.members.map(({ nodeId, eventsBehind }) => [nodeId, eventsBehind]));
  const members = response.members.map((one) => ({ ...one, eventsBehind: behind.get(one.nodeId) }));
  return { ...response, members };
}

function rowsOf({ nodeId: queriedId, members: list }: MembersResponse): string[][] {
  const head = ['NODE', 'ROLE', 'RAFT', 'HTTP', 'MANAGEMENT', 'ROUND TRIP', 'EVENTS BEHIND'];
  return [
    head,
    ...list.map((member) => [
      member.nodeId,
      member.isLeader ? 'leader' : member.isVoter ? 'follower' : 'learner',
      member.raftAddr,
      member.httpAddr,
      member.mgmtAddr,
      roundTrip(member, queriedId),
      `${member.eventsBehind ?? 'unknown'}`,
    ]),
  ];
}

/** Describes cluster problems and remedies. Empty if the cluster is healthy. */
function describeProblems({ nodeId: queriedId, leaderId, members: list }: MembersResponse): string {
  const unreachable = list.filter((member) => roundTrip(member, queriedId) === 'unreachable');
  const names = unreachable.map(({ nodeId }) => nodeId).join(', ');
  return [
    ...(unreachable.length > 0 ? [`${queriedId} cannot reach ${names}. Restart any stopped nodes.`] : []),
    ...(leaderId === null
      ? ['No leader: appends are unavailable until a majority of the nodes is running.']
      : []),
  ]
    .map((line) => `\n${line}`)
    .join('');
}

function roundTrip({ nodeId, roundTripMs }: MembersResponse['members'][number], queriedId: string): string {
  if (nodeId === queriedId) return 'self';
  return roundTripMs === null ? 'unreachable' : `${roundTripMs.toFixed(1)} ms`;
}
