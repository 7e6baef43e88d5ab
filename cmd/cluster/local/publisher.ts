// Runs the publisher of a local cluster, which delivers the signed snapshots to three sinks.
import { join } from 'node:path';
import { z } from 'zod';
import { makeDirectorySync } from '../../../src/core/base/make-directory.ts';
import { httpRequest } from '../../../src/core/base/http/http-client.ts';
import { decodeJson } from '../../../src/core/crypto/encoding.ts';
import { addressOf, dataPath, urlOf, type Cluster } from './layout.ts';
import { inspectProcess, launch } from './processes.ts';

const statusSchema = z.looseObject({ sinks: z.array(z.unknown()) });

/** The sinks, in the syntax of `qed agent publisher --sink`. */
export function sinksOf(cluster: Cluster): readonly string[] {
  const { host, ports } = cluster.publisher;
  const data = dataPath(cluster, cluster.publisher);
  return [
    `sqlite:${join(data, 'snapshots.db')}`,
    `file:${join(data, 'snapshots.jsonl')}`,
    `ws://${host}:${ports.ws}`,
  ];
}

/** Resolves once the WebSocket accepts clients. Does nothing if the publisher is running. */
export async function startPublisher(cluster: Cluster): Promise<void> {
  const { publisher, nodes, vkey, launcher } = cluster;
  if (inspectProcess(cluster, publisher).state !== 'stopped') return;
  const { host, ports } = publisher;
  const data = dataPath(cluster, publisher);
  makeDirectorySync(data);
  const program = [
    ...launcher(nodes[0]!),
    ...['agent', 'publisher', '--trust', vkey, '--state-dir', join(data, 'state')],
    ...['--bind', `${host}:${ports.gossip}`, '--metrics-addr', `${host}:${ports.metrics}`],
    ...['--join', nodes.map((node) => addressOf(node, 'gossip')).join(',')],
    ...['--qedUrls', nodes.map((node) => urlOf(node)).join(',')],
    ...sinksOf(cluster).flatMap((sink) => ['--sink', sink]),
  ];
  await launch(cluster, publisher, program, () => hasSinks(`http://${host}:${ports.metrics}/status`));
}

/** The status lists the sinks once the WebSocket is open; /readyz responds before that. */
async function hasSinks(url: string): Promise<boolean> {
  const response = await httpRequest(url, { timeoutMs: 2_000 }).catch(() => undefined);
  return response?.status === 200 && statusSchema.safeParse(decodeJson(response.bytes)).success;
}
