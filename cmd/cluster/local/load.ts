// Load generator for drills. Each worker appends sequentially and retries with the same idempotency
// key until it gets a response.
//
// Acknowledgments and signed snapshots are recorded for verify-load.ts.
import { randomBytes } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { encodeHex, equalBytes } from '../../../src/core/crypto/encoding.ts';
import { nativePrimitives } from '../../../src/core/crypto/primitives-node.ts';
import { createClient } from '../../../src/client/client.ts';
import { nodeTransport } from '../../../src/client/transport/transport-node.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { sleep } from '../../../src/core/base/sleep.ts';
import { urlOf, type Cluster, type ClusterNode } from './layout.ts';

/** Short, because a paused node accepts connections but never responds. */
const ATTEMPT_MS = 1_000;
const TIMEOUT_MS = 60_000;
const BACKOFF_MAX_MS = 100;

export type Load = ReturnType<typeof startLoad>;

/** Records a snapshot and reports any conflict with another of the same version. */
export function noteSnapshot(
  signed: SignedSnapshot,
  snapshots: Map<number, SignedSnapshot>,
  problems: string[],
): void {
  const { version, historyDigest, hyperDigest } = signed.snapshot;
  const before = snapshots.get(version)?.snapshot;
  if (
    before &&
    !(equalBytes(before.historyDigest, historyDigest) && equalBytes(before.hyperDigest, hyperDigest))
  )
    problems.push(`two different snapshots of version ${version} were signed`);
  snapshots.set(version, signed);
}

export function startLoad(cluster: Cluster, workers: number) {
  const acknowledged = new Map<string, number>();
  const snapshots = new Map<number, SignedSnapshot>();
  const problems: string[] = [];
  const run = randomBytes(8).toString('hex');
  const http = nodeTransport({ connections: workers });
  const options = {
    apiKey: cluster.apiKey,
    // Responses are verified after the run.
    trust: 'none',
    primitives: nativePrimitives,
    transport: http.transport,
    attemptMs: ATTEMPT_MS,
    timeoutMs: TIMEOUT_MS,
  } as const;
  const client = createClient({ ...options, endpoints: cluster.nodes.map((node) => urlOf(node)) });
  let number = 0;
  let timedOut = 0;
  let isStopped = false;
  let last = performance.now();
  let gap = 0;

  function note(eventDigest: Uint8Array, version: number, signed: SignedSnapshot): void {
    const now = performance.now();
    gap = Math.max(gap, now - last);
    last = now;
    acknowledged.set(encodeHex(eventDigest), version);
    noteSnapshot(signed, snapshots, problems);
  }

  /** Returns true if the event was acknowledged. */
  async function append(through: typeof client): Promise<boolean> {
    try {
      const { eventDigest, version, signedSnapshot } = await through.add(`drill ${run} ${number++}`);
      note(eventDigest, version, signedSnapshot);
      return true;
    } catch (error) {
      if (error instanceof QedError && error.kind === 'unavailable') timedOut += 1;
      else {
        problems.push(String(error));
        await pause(ATTEMPT_MS);
      }
      return false;
    }
  }

  async function work(): Promise<void> {
    while (!isStopped) await append(client);
  }

  const running: Promise<unknown>[] = Array.from({ length: workers }, work);
  let ending: Promise<void> | undefined;
  return {
    /** Acknowledged versions, by hex event digest. */
    acknowledged,
    /** The signed snapshots by version. */
    snapshots,
    /** Conflicting snapshots, and errors not attributable to a node failure. */
    problems,
    /** Number of appends that timed out. Their outcome is unknown. */
    get timedOut() {
      return timedOut;
    },
    /** Appends one event through this node only. Returns true if it was acknowledged. */
    appendThrough: (node: ClusterNode) => {
      // The node has not failed, so a short timeout or a long backoff would only add to its outage.
      const own = createClient({
        ...options,
        endpoints: [urlOf(node)],
        discover: false,
        attemptMs: TIMEOUT_MS,
        // Only the timeout of an attempt has a signal.
        sleep: (ms, signal) => sleep(signal ? ms : Math.min(ms, BACKOFF_MAX_MS), signal),
      });
      const result = append(own);
      running.push(result);
      return result;
    },
    /** The longest time without an acknowledgment since the last call, in milliseconds. */
    takeGap: () => {
      const taken = Math.max(gap, performance.now() - last);
      gap = 0;
      return taken;
    },
    stop: () => {
      isStopped = true;
      ending ??= Promise.all(running).then(() => http.close());
      return ending;
    },
  };
}
