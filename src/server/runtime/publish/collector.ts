// The leader's side of cosigning: decides which peers a publication waits for.
//
// Sinks keep the first copy of a snapshot, so a publication must wait for its cosignatures, even
// from another region. But a peer that is down must not delay every publication. So a peer that
// fails to cosign becomes absent: publications skip it, and it is retried in the background until
// it cosigns the latest checkpoint. Each outage therefore costs at most one timeout.
import { waitAtMost } from '../../../core/base/clock.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { type Cosigning } from './cosigning.ts';
import { COSIGN_TIMEOUT_MS } from '../peer-api.ts';

export interface CollectorOptions {
  readonly cosigning: Pick<Cosigning, 'peerIds' | 'sign' | 'request'>;
  /** Only the leader retries absent peers. */
  readonly isLeader: () => boolean;
  /** Called when an absent peer cosigns again. The last publication lacks its cosignature. */
  readonly onReturn: () => void;
  readonly signal: AbortSignal;
  readonly timeoutMs?: number;
  readonly retryMs?: number;
}

/**
 * Resolves within the timeout with the verified cosignatures of this node and of the peers that are
 * not absent, one per line. A peer cannot make it reject.
 */
export type Collect = (checkpoint: string) => Promise<readonly string[]>;

/** Short, so that a restarted peer is rarely still absent when it reports that it is ready. */
const RETRY_MS = 200;

export function createCollector(options: CollectorOptions): Collect {
  const { cosigning, signal, timeoutMs = COSIGN_TIMEOUT_MS, retryMs = RETRY_MS } = options;
  /** A peer is in this set exactly while `retry` runs for it. */
  const absent = new Set<string>();
  let latest = '';

  function request(nodeId: string, checkpoint: string): Promise<string | undefined> {
    return waitAtMost(timeoutMs, cosigning.request(nodeId, checkpoint, signal));
  }

  async function retry(nodeId: string): Promise<void> {
    absent.add(nodeId);
    let hasReturned = false;
    while (!hasReturned) {
      await sleep(retryMs, signal);
      if (signal.aborted || !options.isLeader() || !cosigning.peerIds().includes(nodeId)) break;
      hasReturned = (await request(nodeId, latest)) !== undefined;
    }
    absent.delete(nodeId);
    if (hasReturned) options.onReturn();
  }

  return async (checkpoint) => {
    latest = checkpoint;
    const own = cosigning.sign(checkpoint);
    const present = cosigning.peerIds().filter((nodeId) => !absent.has(nodeId));
    const lines = await Promise.all(
      present.map(async (nodeId) => {
        const line = await request(nodeId, checkpoint);
        if (line === undefined && !absent.has(nodeId)) void retry(nodeId);
        return line ?? [];
      }),
    );
    return [own, ...lines.flat()];
  };
}
