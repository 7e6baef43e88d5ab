// qed cluster watch: visualises a live cluster or recorded traces. The page is served by this
// process, so it survives node crashes.
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { httpRequest } from '../../src/core/base/http/http-client.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { formatAddress, listen } from '../../src/server/http-toolkit/listen.ts';
import {
  formatUnreachable,
  formatTrace,
  parseTrace,
  type Trace,
} from '../../src/server/consensus/trace/format.ts';
import { mergeTraces } from '../../src/server/consensus/trace/merge.ts';
import { type Command } from '../cli/command.ts';
import { readListenAddress, waitForShutdown, createLogger } from '../cli/daemon.ts';
import { usage } from '../cli/flags.ts';
import { openCluster, urlOf, type Cluster, type ClusterNode } from './local/layout.ts';
import { inspectProcess } from './local/processes.ts';
import { sharedOptions } from './flags.ts';
import { type TraceSource } from './local/watch-server.ts';

const options = {
  files: {
    type: 'string',
    array: true,
    describe: 'Files of qed start --trace; without any, the running cluster is shown',
  },
  dir: sharedOptions.dir,
  'http-addr': { type: 'string', describe: 'Listen address', defaultDescription: '127.0.0.1:8890' },
} as const;

export const watch: Command<typeof options> = {
  command: 'watch [files..]',
  describe: 'Visualise Raft messages in a browser, live or from trace files',
  options,
  examples: [
    ['$0 cluster watch', 'open the address that it prints, and try qed cluster failover in another terminal'],
    ['$0 cluster watch cluster/logs/*.trace', 'merge and replay recorded traces'],
  ],
  async run(flags, context) {
    const { files = [] } = flags;
    const source = files.length > 0 ? fileTraceSource(files) : liveTraceSource(openCluster(flags.dir));
    const wanted = readListenAddress('--http-addr', flags['http-addr'], 8890, { allowPortFallback: true });
    const key = randomBytes(16).toString('hex');
    const { buildWatch } = await import('./local/watch-server.ts');
    const app = await buildWatch(key, source, createLogger('warn'));
    const address = formatAddress(await listen(app, wanted));
    // The key is in the URL fragment, which browsers do not send in requests.
    context.out(`Open http://${address.replace(/^:/, 'localhost:')}/#${key}\nCtrl-C ends this.`);
    await waitForShutdown();
    await app.close();
  },
};

// --- recorded files

export function fileTraceSource(paths: readonly string[]): TraceSource {
  const text = formatTrace(mergeTraces(paths.map(readTrace)));
  return () => Promise.resolve(text);
}

function readTrace(path: string): Trace {
  try {
    return parseTrace(readFileSync(path, 'utf8'));
  } catch (cause) {
    if (cause instanceof QedError) throw new QedError(cause.code, `${path}: ${cause.message}`, { cause });
    throw usage(`${path} cannot be read: ${reasonOf(cause)}`, { cause });
  }
}

// --- the running cluster

const REQUEST_TIMEOUT_MS = 1_000;

export function liveTraceSource(cluster: Cluster): TraceSource {
  if (cluster.etcd.length > 0)
    throw usage('cannot watch a cluster on etcd: its nodes exchange no Raft messages');
  const nodes = cluster.nodes.map(({ nodeId }) => nodeId);
  return async (name, since) => {
    const node = cluster.nodes.find(({ nodeId }) => nodeId === name);
    if (!node) return formatTrace({ head: { trace: 1, start: Date.now(), nodes, next: 0 }, events: [] });
    const { state } = inspectProcess(cluster, node);
    const trace = state === 'running' ? await fetchTrace(cluster, node, since) : undefined;
    const silence = state === 'paused' ? 'paused' : state === 'stopped' ? 'down' : undefined;
    return trace ?? formatUnreachable(node.nodeId, silence, Date.now(), Number(since));
  };
}

async function fetchTrace(
  { apiKey }: Cluster,
  node: ClusterNode,
  since: string,
): Promise<string | undefined> {
  try {
    const url = `${urlOf(node)}/trace?since=${since}`;
    const { status, bytes } = await httpRequest(url, { apiKey, timeoutMs: REQUEST_TIMEOUT_MS });
    return status === 200 ? Buffer.from(bytes).toString() : undefined;
  } catch {
    // The node is starting or has just stopped.
    return undefined;
  }
}
