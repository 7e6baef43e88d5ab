// Rejects client appends while free space is below the reserve, which is left to erasure, expiry
// and elections. A follower cannot refuse to replicate, so the other nodes reject appends too once
// no majority has space. If a write fails nevertheless, reports when the node can be reopened.
import { QedError } from '../../../core/base/errors.ts';
import { stopAll, repeat } from '../../../core/base/sleep.ts';
import { requestBytes, type AppendRequest } from '../../state/record.ts';
import { logThrottled } from '../../../core/base/logger.ts';
import { type DiskReserve } from '../../storage/disk-reserve.ts';
import { type NodeContext, type BackgroundTask } from '../node.ts';
import { logStall } from '../readiness.ts';
import { call, route, type PeerRoute } from '../../consensus/peers/peer-call.ts';
import { PEER_API } from '../peer-api.ts';

export interface DiskGuard {
  /** Why client appends are rejected. */
  readonly error: () => QedError | undefined;
  /** True if no majority of the voters has space, so that every node rejects client appends. */
  readonly isClusterFull: () => boolean;
  /**
   * Call before each record. Measures the free space unless that was just done, and releases the
   * reserve file if the next write needs it.
   */
  readonly refresh: (requests: readonly AppendRequest[]) => Promise<void>;
  readonly routes: readonly PeerRoute[];
  readonly start: () => BackgroundTask;
}

const TICK_MS = 1_000;
/** An idle log uses no space, so peers that have some are polled less often. */
const IDLE_POLL_MS = 10_000;
/** A measurement is valid for this time, and until records have used this share of the reserve. */
const VALID_MS = 25;
const VALID_SHARE = 1 / 256;
/** Even the smallest request may need a new block. */
const BLOCK_BYTES = 4096;

export function createDiskGuard(
  reserve: DiskReserve,
  { engine, health, identity, logger, onReopenDue }: NodeContext,
): DiskGuard {
  // The margin prevents flapping, and keeps appends from using a released reserve file.
  const resumeBytes = reserve.bytes / 2;
  let isFull = reserve.available() < resumeBytes;
  let fullPeers: readonly string[] = [];
  let allHadSpace: { readonly committed: number; readonly at: number } | undefined;
  let isReported = false;
  let validUntil = -Infinity;
  let validBytes = 0;

  function error(): QedError | undefined {
    if (isFull) return belowReserve([identity.nodeId]);
    return isClusterFull() ? belowReserve(fullPeers) : undefined;
  }

  function isClusterFull(): boolean {
    const full = isFull ? [identity.nodeId, ...fullPeers] : fullPeers;
    if (full.length === 0) return false;
    const voters = engine.members().filter(({ isVoter }) => isVoter);
    return voters.filter(({ nodeId }) => full.includes(nodeId)).length * 2 >= voters.length;
  }

  async function refresh(requests: readonly AppendRequest[]): Promise<void> {
    validBytes -= requests.reduce((sum, request) => sum + BLOCK_BYTES + requestBytes(request), 0);
    if (isFull || validBytes < 0 || performance.now() > validUntil) await measure();
  }

  async function measure(): Promise<void> {
    isFull = reserve.available() < (isFull ? resumeBytes : 0);
    validUntil = performance.now() + VALID_MS;
    validBytes = reserve.bytes * VALID_SHARE;
    if (isFull) await reserve.adjust();
  }

  async function tick(): Promise<void> {
    const status = health.status();
    if (!status.isStateUsable && isDiskFull(status.error)) {
      if (!(await reserve.release()) || !onReopenDue) return;
      logThrottled(logger, 'warn', 'the disk has space again; reopening the data directory');
      onReopenDue();
      return;
    }
    await measure();
    await reserve.adjust();
    const full = error();
    if (isReported !== (full !== undefined)) logStall(logger, full);
    isReported = full !== undefined;
  }

  async function pollPeers(signal: AbortSignal): Promise<void> {
    const { committed } = engine.status();
    const at = performance.now();
    if (!isFull && committed === allHadSpace?.committed && at - allHadSpace.at < IDLE_POLL_MS) return;
    const peers = engine.peers();
    const responses = await Promise.all(
      peers.map((peer) => call(peer, PEER_API.diskFull, {}, { signal }).catch(() => undefined)),
    );
    fullPeers = peers.filter((_, i) => responses[i]).map(({ nodeId }) => nodeId);
    allHadSpace = responses.every((isPeerFull) => isPeerFull === false) ? { committed, at } : undefined;
  }

  return {
    error,
    isClusterFull,
    refresh,
    routes: [route(PEER_API.diskFull, () => isFull)],
    start() {
      // If the disk cannot be measured, the next append reports why.
      const loops = [repeat(TICK_MS, () => tick().catch(() => undefined)), repeat(TICK_MS, pollPeers)];
      return { close: () => stopAll(loops) };
    },
  };
}

/** Work that found the disk full can be retried only if the database is still writable. */
export async function checkWritableAfter(
  error: unknown,
  { state, health }: Pick<NodeContext, 'state' | 'health'>,
): Promise<void> {
  if (isDiskFull(error)) await state.flush({ durable: true }).catch(() => health.reportWriteFailure(error));
}

function isDiskFull(error: unknown): error is QedError {
  return error instanceof QedError && (error.code === 'store-full' || isDiskFull(error.cause));
}

function belowReserve(nodeIds: readonly string[]): QedError {
  return new QedError(
    'store-full',
    `cannot append: the disk of ${nodeIds.join(', ')} has only reserved space left`,
    {
      hint: 'Enlarge the disk, delete other files, or run qed erase. Appends resume automatically.',
    },
  );
}
