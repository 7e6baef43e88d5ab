// The rate-limited load of the fault suite. It records every response for the final checks.
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { urlOf, type Cluster, type ClusterNode } from '../../../cmd/cluster/local/layout.ts';
import { noteSnapshot } from '../../../cmd/cluster/local/load.ts';
import { until } from '../../../cmd/cluster/local/node-status.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { type Client } from '../../../src/client/client.ts';
import { encodeHex } from '../../../src/core/crypto/encoding.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { type Gateway } from './deployment.ts';
import { type ExpiringEvents } from './expiry.ts';
import { type Operation } from './linearizability.ts';
import { APPEND_LIMIT_MS, isReady, RECOVERY, StallTimer } from './liveness.ts';
import { clientOf, tryRequest } from './requests.ts';

export const LABEL = 'suite:faults';
const PROBE_INTERVAL_MS = 500;

export interface WorkloadOptions {
  /** Appends per second, over all writers. */
  readonly rate: number;
  /** A negative control: records reads that are not linearizable, so the run should fail. */
  readonly staleReads: boolean;
  readonly expiring: ExpiringEvents;
}

const microseconds = (): number => Math.round(performance.now() * 1000);
/** Free of repetitions, so that a copy in LevelDB would be found despite Snappy compression. */
const randomPayload = (): string => randomBytes(24).toString('base64url');

export class Workload {
  /** Versions by event digest. */
  readonly acknowledged = new Map<string, number>();
  /** Acknowledged payloads by version. */
  readonly payloads = new Map<number, string>();
  readonly erased = new Set<number>();
  /** The payloads that the gateway has accepted, in order. */
  readonly spooled: string[] = [];
  readonly snapshots = new Map<number, SignedSnapshot>();
  readonly history: Operation[] = [];
  readonly problems: string[] = [];
  readonly stalls = new Map<ClusterNode, StallTimer>();
  readonly #cluster: Cluster;
  readonly #loops: Promise<void>[] = [];
  #isStopped = false;

  constructor(cluster: Cluster, gateway: Gateway, { rate, staleReads, expiring }: WorkloadOptions) {
    this.#cluster = cluster;
    // One writer for each node, one that fails over between them, and one for the gateway.
    const intervalMs = ((cluster.nodes.length + 2) * 1000) / rate;
    const failover = clientOf(cluster, cluster.nodes, { attemptMs: 1_000 });
    this.#repeat(intervalMs, () => this.#append(failover));
    this.#repeat(intervalMs, () => this.#spool(gateway));
    this.#repeat(intervalMs, () => expiring.append());
    for (const node of cluster.nodes) {
      const client = clientOf(cluster, [node], { timeoutMs: 5_000 });
      const stall = new StallTimer();
      this.stalls.set(node, stall);
      this.#repeat(intervalMs, async () => {
        if (await this.#append(client)) stall.recordAppend();
      });
      this.#repeat(intervalMs, async () => {
        const start = microseconds();
        const size = await this.#readSize(node, staleReads);
        if (size !== undefined) this.history.push({ kind: 'read', start, end: microseconds(), size });
      });
      this.#repeat(PROBE_INTERVAL_MS, async () =>
        stall.recordProbe(await isReady(cluster, node), performance.now()),
      );
      // Collects what a node signs while it is partitioned.
      this.#repeat(PROBE_INTERVAL_MS, () => this.#readSize(node, true));
    }
  }

  /** Throws unless the node acknowledges a new append in time. */
  async expectAppend(node: ClusterNode): Promise<void> {
    if (!(await this.#append(clientOf(this.#cluster, [node], { timeoutMs: APPEND_LIMIT_MS }))))
      throw new Error(`${node.nodeId} did not acknowledge an append within ${APPEND_LIMIT_MS} ms`);
  }

  /** Retries on one node after the other until the erasure is acknowledged. */
  async erase(version: number, nodes = this.#cluster.nodes): Promise<void> {
    let attempt = version;
    await until({ what: `version ${version} is erased`, ...RECOVERY }, () => {
      const url = `${urlOf(nodes[attempt++ % nodes.length]!)}/erasures`;
      return tryRequest(this.#cluster, url, {
        // By default a node waits for the archive for longer than this request does.
        body: { ranges: [[version, version]], reason: 'fault suite', wait: 5 },
        headers: { 'qed-origin': this.#cluster.vkey.split('+', 1)[0]! },
      });
    }).then(
      () => this.erased.add(version),
      (error: unknown) => this.problems.push(String(error)),
    );
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }

  #repeat(intervalMs: number, step: () => Promise<unknown>): void {
    const loop = async (): Promise<void> => {
      while (!this.#isStopped) {
        const jittered = sleep(intervalMs * (0.5 + Math.random()));
        await step().catch((error: unknown) => this.problems.push(String(error)));
        await jittered;
      }
    };
    this.#loops.push(loop());
  }

  /** Returns false if the log is unavailable. No fault justifies any other error. */
  async #append(client: Client): Promise<boolean> {
    const payload = randomPayload();
    const labels = [LABEL, `shard:${payload.charAt(0)}`];
    const start = microseconds();
    try {
      const { eventDigest, version, signedSnapshot, verified } = await client.add(payload, { labels });
      if (!verified) throw new Error(`the receipt of version ${version} is incomplete`);
      const size = version + 1;
      this.history.push({ kind: 'append', start, end: microseconds(), version, size });
      this.acknowledged.set(encodeHex(eventDigest), version);
      this.payloads.set(version, payload);
      noteSnapshot(signedSnapshot, this.snapshots, this.problems);
      return true;
    } catch (error) {
      if (error instanceof QedError && error.kind === 'unavailable') return false;
      throw error;
    }
  }

  async #spool(gateway: Gateway): Promise<void> {
    const event = randomPayload();
    const options = { body: { event }, headers: { 'idempotency-key': event } };
    await until({ what: 'the gateway accepts an event', ...RECOVERY }, () =>
      tryRequest(this.#cluster, `${urlOf(gateway)}/events`, options),
    );
    this.spooled.push(event);
  }

  /** Bypasses the SDK, which would hide a stale response by retrying. */
  async #readSize(node: ClusterNode, isStale: boolean): Promise<number | undefined> {
    const url = `${urlOf(node)}/snapshots/latest${isStale ? '?stale=true' : ''}`;
    // The short timeout makes a paused leader resume with a recent read in its queue.
    const json = await tryRequest(this.#cluster, url, { timeoutMs: 1_000 });
    if (json === undefined) return undefined;
    const signed = parseSignedSnapshot(json);
    noteSnapshot(signed, this.snapshots, this.problems);
    return signed.snapshot.version + 1;
  }
}
