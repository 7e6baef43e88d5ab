// Runs the etcd members of a local cluster, using the installed `etcd` binary.
import { spawnSync } from 'node:child_process';
import { z } from 'zod';
import { usage } from '../../../src/core/base/errors.ts';
import { decodeJson } from '../../../src/core/crypto/encoding.ts';
import { httpRequest } from '../../../src/core/base/http/http-client.ts';
import { dataPath, type Cluster, type EtcdMember } from './layout.ts';
import { isResponding, clientUrl, launch, inspectProcess, type NodeProcess } from './processes.ts';

/** Why etcd is unavailable, or undefined if it is available. */
export function missingEtcd(): string | undefined {
  const { status, error } = spawnSync('etcd', ['--version'], { stdio: 'ignore' });
  return status === 0 ? undefined : `cannot run etcd (${error?.message ?? 'it failed'})`;
}

export function checkEtcd(): void {
  const missing = missingEtcd();
  if (missing === undefined) return;
  throw usage(`--engine etcd: ${missing}`, {
    hint: 'Install it, on Debian with: apt-get install etcd-server. Version 3.4 or later will do.',
  });
}

const listenUrl = ({ host, ports }: EtcdMember): string => `http://${host}:${ports.peer}`;

/** The URL at which the other members reach this one. */
function peerUrl({ etcd, proxy }: Cluster, member: EtcdMember): string {
  const at = etcd.findIndex(({ nodeId }) => nodeId === member.nodeId);
  return proxy ? `http://${proxy.host}:${proxy.ports.peers[at]!}` : listenUrl(member);
}

/** Resolves once the member has joined and etcd has a leader. */
export async function startEtcd(cluster: Cluster, member: EtcdMember): Promise<void> {
  const { etcd, etcdLauncher } = cluster;
  const client = clientUrl(member);
  const peer = peerUrl(cluster, member);
  const program = [
    ...etcdLauncher(member),
    ...['etcd', '--name', member.nodeId, '--data-dir', dataPath(cluster, member)],
    ...['--listen-client-urls', client, '--advertise-client-urls', client],
    ...['--listen-peer-urls', listenUrl(member), '--initial-advertise-peer-urls', peer],
    ...['--initial-cluster', etcd.map((one) => `${one.nodeId}=${peerUrl(cluster, one)}`).join(',')],
    // The default from etcd 3.5 on. Without it, a member that returns can depose the leader.
    '--pre-vote',
    // Without compaction, the etcd database eventually exceeds its quota.
    ...['--auto-compaction-mode', 'revision', '--auto-compaction-retention', '10000'],
    ...['--snapshot-count', '1000', '--log-level', 'warn', '--logger', 'zap'],
  ];
  await launch(cluster, member, program, () => isResponding(`${client}/health`));
}

export interface EtcdView extends NodeProcess {
  readonly nodeId: string;
  readonly url: string;
  readonly isLeader: boolean;
  /** True if the member responds and has a leader. */
  readonly isHealthy: boolean;
  /** etcd's own Raft term and index. Undefined if the member does not respond. */
  readonly term: number | undefined;
  readonly appliedIndex: number | undefined;
}

const statusSchema = z.looseObject({
  header: z.looseObject({ member_id: z.string() }),
  leader: z.string().optional(),
  raftTerm: z.coerce.number().default(0),
  raftAppliedIndex: z.coerce.number().default(0),
});

export async function etcdViews(cluster: Cluster): Promise<EtcdView[]> {
  return Promise.all(
    cluster.etcd.map(async (member) => {
      const seen = inspectProcess(cluster, member);
      const status = seen.state === 'running' ? await statusOf(member).catch(() => undefined) : undefined;
      const { leader, header } = status ?? {};
      const isLeader = leader !== undefined && leader === header?.member_id;
      return {
        nodeId: member.nodeId,
        url: clientUrl(member),
        ...seen,
        isLeader,
        isHealthy: leader !== undefined,
        term: status?.raftTerm,
        appliedIndex: status?.raftAppliedIndex,
      };
    }),
  );
}

/** The self-reported leader with the highest term: a deposed one may not have seen the new term. */
export function findEtcdLeader(
  { etcd }: Cluster,
  views: readonly EtcdView[],
): { readonly node: EtcdMember; readonly term: number } | undefined {
  const leaders = views.flatMap(({ nodeId, isLeader, term = 0 }) =>
    isLeader ? [{ node: etcd.find((member) => member.nodeId === nodeId)!, term }] : [],
  );
  return leaders.sort((a, b) => b.term - a.term)[0];
}

async function statusOf(member: EtcdMember): Promise<z.output<typeof statusSchema>> {
  const url = `${clientUrl(member)}/v3/maintenance/status`;
  const { bytes } = await httpRequest(url, { body: '{}', timeoutMs: 2_000 });
  return statusSchema.parse(decodeJson(bytes));
}
