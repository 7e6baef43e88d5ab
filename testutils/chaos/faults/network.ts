// Network fault injection. As root on Linux, each node runs in a bridged network namespace and the
// kernel drops or delays packets. Clients can always reach every node. Otherwise the peer transport
// drops messages (`qed start --drills`).
import { execFileSync } from 'node:child_process';
import {
  isEtcd,
  type Cluster,
  type ClusterNode,
  type EtcdLauncher,
  type Launcher,
  type Program,
  type Runner,
} from '../../../cmd/cluster/local/layout.ts';
import { inspectProcess } from '../../../cmd/cluster/local/processes.ts';
import { sendAdminCommand } from '../../../cmd/cluster/local/node-status.ts';

export interface FaultNetwork {
  /** The injection method and the reason for any fallback, for the report. */
  readonly name: string;
  /** Hosts of the nodes, followed by those of the etcd members; undefined for loopback. */
  readonly hosts: readonly string[] | undefined;
  /** The address at which the nodes reach this process. */
  readonly ownHost: string;
  readonly launcher: Launcher;
  readonly etcdLauncher?: EtcdLauncher;
  /** Drops all traffic from `from` to `to`. */
  readonly cut: (cluster: Cluster, from: Runner, to: Runner) => Promise<void>;
  /** Limits the node's outbound bandwidth; undefined if unsupported. */
  readonly throttle: ((node: ClusterNode, kilobits: number) => void) | undefined;
  readonly heal: (cluster: Cluster) => Promise<void>;
  readonly close: () => void;
}

export function openNetwork(program: Program, count: number, isPlain: boolean): FaultNetwork {
  if (isPlain) return transportNetwork(program, 'transport-level faults, as requested');
  if (process.platform !== 'linux' || process.getuid?.() !== 0)
    return transportNetwork(program, 'transport-level faults: namespaces need Linux and root');
  try {
    return namespaces(program, count);
  } catch (error) {
    const reason = error instanceof Error ? error.message.split('\n')[0] : String(error);
    return transportNetwork(program, `transport-level faults: namespaces do not work here (${reason ?? ''})`);
  }
}

// --- Transport-level faults

function transportNetwork(program: Program, name: string): FaultNetwork {
  const cuts = new Map<string, { cutTo: boolean; cutFrom: boolean }>();
  return {
    name,
    hosts: undefined,
    ownHost: '127.0.0.1',
    launcher: () => program,
    // Messages are dropped at the sender, so those in flight still arrive.
    async cut(cluster, from, to) {
      if (isEtcd(from)) throw new Error('cannot inject transport faults into etcd');
      const before = cuts.get(`${from.nodeId} ${to.nodeId}`) ?? { cutTo: false, cutFrom: false };
      const cut = { ...before, cutTo: true };
      cuts.set(`${from.nodeId} ${to.nodeId}`, cut);
      await sendAdminCommand(cluster, from, '/drills/cut', { nodeId: to.nodeId, ...cut });
    },
    throttle: undefined,
    async heal(cluster) {
      cuts.clear();
      for (const node of cluster.nodes) {
        if (inspectProcess(cluster, node).state !== 'running') continue;
        await sendAdminCommand(cluster, node, '/drills/cut', { cutTo: false, cutFrom: false });
      }
    },
    close: () => undefined,
  };
}

// --- Network namespaces

/** Reserved for benchmarking (RFC 2544), so it does not collide with real networks. */
const PREFIX = `198.18.${process.pid % 256}`;
const FIRST_HOST = 11;

function namespaces(program: Program, count: number): FaultNetwork {
  const bridge = `qedb${process.pid}`;
  const names = Array.from({ length: count }, (_, at) => `qed${process.pid}n${at + 1}`);
  const hosts = names.map((_, at) => `${PREFIX}.${FIRST_HOST + at}`);
  const close = (): void => {
    for (const name of names) attempt(() => ip('netns', 'del', name));
    attempt(() => ip('link', 'del', bridge));
  };
  const nameOf = ({ host }: Runner): string => names[hosts.indexOf(host)] ?? '';
  try {
    ip('link', 'add', bridge, 'type', 'bridge');
    ip('addr', 'add', `${PREFIX}.1/24`, 'dev', bridge);
    ip('link', 'set', bridge, 'up');
    for (const [at, name] of names.entries()) addNamespace(name, bridge, `${hosts[at] ?? ''}/24`);
  } catch (error) {
    close();
    throw error;
  }
  return {
    name: 'each node in a network namespace of its own',
    hosts,
    ownHost: `${PREFIX}.1`,
    launcher: (node) => ['ip', 'netns', 'exec', nameOf(node), ...program],
    etcdLauncher: (member) => ['ip', 'netns', 'exec', nameOf(member)],
    cut(_cluster, from, to) {
      ip('-n', nameOf(from), 'route', 'replace', 'blackhole', `${to.host}/32`);
      return Promise.resolve();
    },
    throttle(node, kilobits) {
      const queue = ['burst', '16kb', 'latency', '400ms'];
      run(
        'tc',
        '-n',
        nameOf(node),
        'qdisc',
        'replace',
        'dev',
        'eth0',
        'root',
        'tbf',
        'rate',
        `${kilobits}kbit`,
        ...queue,
      );
    },
    heal() {
      for (const name of names) {
        ip('-n', name, 'route', 'flush', 'type', 'blackhole');
        attempt(() => run('tc', '-n', name, 'qdisc', 'del', 'dev', 'eth0', 'root'));
      }
      return Promise.resolve();
    },
    close,
  };
}

function addNamespace(name: string, bridge: string, address: string): void {
  const outer = `${name}v`;
  ip('netns', 'add', name);
  ip('link', 'add', outer, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', name);
  ip('link', 'set', outer, 'master', bridge, 'up');
  ip('-n', name, 'addr', 'add', address, 'dev', 'eth0');
  ip('-n', name, 'link', 'set', 'eth0', 'up');
  ip('-n', name, 'link', 'set', 'lo', 'up');
}

const ip = (...args: readonly string[]): void => run('ip', ...args);

function run(command: string, ...args: readonly string[]): void {
  execFileSync(command, args, { stdio: ['ignore', 'ignore', 'pipe'] });
}

function attempt(work: () => void): void {
  try {
    work();
  } catch {
    // Never created, or already removed.
  }
}
