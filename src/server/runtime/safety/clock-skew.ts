// Validates record timestamps. Log time is monotonic, so a record dated 2095 would push all later
// ones to 2095. Each node checks its own records before submitting, and the leader checks forwarded
// ones. Applying a record never reads a clock.
//
// A timestamp is compared with peer clocks, the last entry and the release date. A log may resume
// after years offline, so without peers only a jump of over ten years is detected.
import { setTimeout as sleep } from 'node:timers/promises';
import { QedError } from '../../../core/base/errors.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { call, route, type PeerRoute } from '../../consensus/peers/peer-call.ts';
import { PEER_API } from '../peer-api.ts';

/** The first day of the year of this release. No correct clock shows an earlier time. */
export const RELEASED = Date.UTC(2026, 0, 1);
/** The longest accepted gap between the last entry or this release and a new record. */
const GAP_MS_MAX = 10 * 365.25 * 24 * 3600 * 1000;
/** How far a clock may be ahead of the others. */
export const AHEAD_MS_MAX = 60_000;
const SAMPLE_TIMEOUT_MS = PEER_API.clock.limits.timeoutMs;
/** How long a record waits for the peer clocks without which it cannot be checked. */
const QUORUM_TIMEOUT_MS = 5_000;
const QUORUM_RETRY_MS = 100;
/** Retry interval for unresponsive peers. */
const RESAMPLE_MS = 10_000;

export interface ClockSkewOptions {
  readonly now: () => number;
  readonly peers: () => readonly Peer[];
  /** How many peer clocks must be known before this node may propose a record. */
  readonly peersRequired: () => number;
  /** The time of the last entry, or undefined while the log is empty. */
  readonly lastTime: () => number | undefined;
  /** Called when a timestamp is rejected after resampling peer clocks. */
  readonly onWrong: (error: QedError) => void;
}

export interface ClockSkewGuard {
  readonly sample: () => Promise<void>;
  readonly check: (time: number) => Promise<void>;
  /**
   * Decides synchronously from cached offsets. On rejection it resamples in the background, because
   * the record will be resubmitted.
   */
  readonly accepts: (time: number) => boolean;
  /** Why `check` would reject the current time, according to cached offsets. */
  readonly error: () => QedError | undefined;
  readonly routes: readonly PeerRoute[];
}

export function createClockSkewGuard(options: ClockSkewOptions): ClockSkewGuard {
  const { now, peers, peersRequired, lastTime, onWrong } = options;
  /** Each peer's clock minus the local monotonic clock. */
  const offsets = new Map<string, number>();
  let sampledAt = -Infinity;
  let checking: Promise<void> | undefined;

  async function samplePeer(peer: Peer, timeoutMs: number): Promise<boolean> {
    const time = await call(peer, PEER_API.clock, {}, { timeoutMs }).catch(() => undefined);
    if (time !== undefined) offsets.set(peer.nodeId, time - performance.now());
    return time !== undefined;
  }

  /** Samples peer clocks in advance, so that records need not wait. */
  async function sample(): Promise<void> {
    const others = peers();
    if (others.length > 0) sampledAt = performance.now();
    const responded = await Promise.all(others.map((peer) => samplePeer(peer, SAMPLE_TIMEOUT_MS)));
    const silent = others.filter((_, at) => !responded[at]);
    // Old offsets are better than too few.
    if (others.length - silent.length >= peersRequired())
      for (const { nodeId } of silent) offsets.delete(nodeId);
  }

  const knownOffsets = (): number[] => peers().flatMap(({ nodeId }) => offsets.get(nodeId) ?? []);
  const hasQuorum = (): boolean => knownOffsets().length >= peersRequired();

  async function awaitQuorum(): Promise<void> {
    sampledAt = performance.now();
    const deadline = sampledAt + QUORUM_TIMEOUT_MS;
    const pending = new Set<string>();
    while (!hasQuorum()) {
      if (performance.now() > deadline)
        throw new QedError('no-leader', 'cannot check the clock of this node: too few nodes respond');
      const samples = peers()
        .filter(({ nodeId }) => !offsets.has(nodeId) && !pending.has(nodeId))
        .map(async (peer) => {
          pending.add(peer.nodeId);
          await samplePeer(peer, QUORUM_TIMEOUT_MS);
          pending.delete(peer.nodeId);
        });
      const pause = sleep(QUORUM_RETRY_MS);
      await Promise.race([
        pause,
        ...samples.map((done) => done.then(() => (hasQuorum() ? undefined : pause))),
      ]);
    }
  }

  const rejectionReason = (time: number): string | undefined => {
    const others = knownOffsets().map((offset) => offset + performance.now());
    return validateTimestamp(time, { lastTime: lastTime(), clocks: [now(), ...others] });
  };

  const isAnyUnknown = (): boolean => peers().some(({ nodeId }) => !offsets.has(nodeId));

  /**
   * Rejects with `clock-wrong` if no record with this time may be proposed, and with `no-leader` if
   * too few peer clocks are known to decide.
   */
  async function check(time: number): Promise<void> {
    if (!hasQuorum()) await awaitQuorum();
    if (isAnyUnknown() && performance.now() - sampledAt > RESAMPLE_MS) {
      const sampling = sample();
      // Reachable peers respond quickly. Wait only if no offset is cached.
      if (offsets.size === 0) await sampling;
    }
    if (rejectionReason(time) === undefined) return;
    // Cached offsets are stale after a system suspend.
    await sample();
    const reason = rejectionReason(time);
    if (reason === undefined) return;
    const error = clockWrong(time, reason);
    onWrong(error);
    throw error;
  }

  return {
    sample,
    check,
    accepts: (time: number): boolean => {
      const isAccepted = rejectionReason(time) === undefined;
      if (!isAccepted || isAnyUnknown())
        checking ??= check(time)
          .catch(() => undefined)
          .finally(() => (checking = undefined));
      return isAccepted;
    },
    error: (): QedError | undefined => {
      const time = now();
      const reason = rejectionReason(time);
      if (reason === undefined) return undefined;
      // An unready node receives no appends, which would otherwise refresh the offsets.
      if (performance.now() - sampledAt > SAMPLE_TIMEOUT_MS) void sample();
      return clockWrong(time, reason);
    },
    routes: [route(PEER_API.clock, () => now())],
  };
}

function clockWrong(time: number, reason: string): QedError {
  return new QedError('clock-wrong', `cannot propose a record dated ${formatTime(time)}: ${reason}`, {
    hint: 'Correct the clock of the node that received the event, then retry. If it is correct, check the clocks of the other nodes.',
  });
}

export interface TimeReferences {
  readonly lastTime: number | undefined;
  /** The current times on all known clocks of the cluster, including this node's. */
  readonly clocks: readonly number[];
}

/**
 * Returns the reason to reject a timestamp, if any. Slow clocks are harmless: their entries inherit
 * the previous timestamp.
 */
export function validateTimestamp(
  time: number,
  { lastTime = 0, clocks }: TimeReferences,
): string | undefined {
  if (time < RELEASED) return `it predates this release of qed (${formatTime(RELEASED)})`;
  const last = Math.max(lastTime, RELEASED);
  if (time > last + GAP_MS_MAX)
    return 'it is more than ten years after both the last entry and this release of qed';
  // Half of the clocks can veto a record, because a wrong timestamp is permanent.
  const median = [...clocks].sort((a, b) => a - b)[(clocks.length - 1) >> 1] ?? time;
  return time > median + AHEAD_MS_MAX ? `the cluster time is ${formatTime(median)}` : undefined;
}

/** A Date cannot represent times after the year 275760. */
export function formatTime(time: number): string {
  return time <= 8.64e15 ? new Date(time).toISOString() : `${time} ms`;
}
