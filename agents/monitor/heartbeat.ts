// Checks the log's liveness. An idle log republishes its head every ten seconds, so silence means
// that the log has stalled or gossip is failing.
//
// Without a policy, freshness is the time at which gossip delivered the head. This detects a stall,
// but not an attacker who replays an old head. With a policy, freshness is the quorum's cosignature
// time, which resists replay, so heads fetched over HTTP count too. With neither gossip nor a
// policy, only reachability is checked.
import { SKEW_MS } from '../../src/core/protocol/limits.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { quorumTimeOf, type Policy } from '../../src/core/crypto/policy.ts';
import { type Primitives } from '../../src/core/protocol/proofs/verify.ts';
import { type Received } from '../../src/server/gossip/snapshots.ts';
import { type Readiness } from '../runtime/readiness.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { type Poll } from '../runtime/log/follower.ts';

export interface HeartbeatOptions extends Omit<WatchContext, 'raise'> {
  readonly policy: Policy | undefined;
  readonly readiness: Readiness;
  readonly maxAgeMs: number;
  readonly maxLagMs: number;
}

export interface Heartbeat {
  /** Submits a snapshot from gossip. */
  readonly onGossip: ({ kind, signedSnapshot }: Received) => void;
  /** `gossips` is true if any node advertises gossip. */
  readonly watch: (poll: Poll, gossips: boolean) => void;
  /** Time since the last heartbeat, or undefined before the first one. */
  readonly heardMs: () => number | undefined;
}

export function trackHeartbeat(options: HeartbeatOptions): Heartbeat {
  const { log, conditions, maxAgeMs, maxLagMs, now } = options;
  // A policy without a quorum provides no timestamp.
  const policy = options.policy?.quorum.kind === 'none' ? undefined : options.policy;
  const cosigned = policy && options.readiness.declare('cosignatures', maxAgeMs);
  let startedAt = now();
  let heartbeatAt: number | undefined;
  let size = 0;
  let expected = 0;

  function beat(at: number): void {
    heartbeatAt = Math.max(at, heartbeatAt ?? at);
    cosigned?.pass(now() - at);
  }

  function onPolled({ checkpoint, snapshot }: SignedSnapshot): void {
    // Cosigning is asynchronous, so the latest cosigned head may lag slightly.
    if (policy === undefined || snapshot.version + 1 < expected) return;
    const at = quorumMs(checkpoint, policy, options.primitives);
    if (at === undefined) return;
    // A future time would suppress the alert until that time.
    if (at <= now() + SKEW_MS) beat(at);
  }

  return {
    onGossip: ({ kind, signedSnapshot }: Received) => {
      const reported = signedSnapshot.snapshot.version + 1;
      if (kind === 'conflict') return;
      // A peer may have relayed newer heads before they were cosigned.
      onPolled(signedSnapshot);
      if (reported < size) return;
      size = reported;
      if (policy === undefined) beat(now());
    },
    watch: (poll: Poll, gossips: boolean) => {
      ({ expected } = poll);
      for (const { head } of poll.nodes) if (head) onPolled(head.signed);
      // An empty log has no head. That it is empty is an unsigned claim, which a policy rejects.
      if (policy === undefined && expected === 0) startedAt = now();
      const isExpected = policy !== undefined || gossips || heartbeatAt !== undefined;
      const age = now() - (heartbeatAt ?? startedAt);
      const isStale = isExpected && age > maxAgeMs;
      const what = policy === undefined ? 'heartbeat' : 'quorum-cosigned head';
      const interval = policy === undefined ? 'every 10 s' : "at the log's --witness-every";
      const stale = `no ${what} from ${log.name} for ${Math.round(age / 1000)} s (expected ${interval}): the log has stalled or its messages are not arriving`;
      conditions.set('stale', 'heads', isStale ? { message: stale, code: 'head-stale' } : undefined, 0);
      const late = `gossip is behind: at ${size} events, expected at least ${expected}`;
      const isLate = (gossips || size > 0) && size < expected;
      // After startup, the first head may take a full heartbeat interval.
      conditions.set('lag', 'gossip', isLate ? { message: late } : undefined, maxLagMs);
    },
    heardMs: () => (heartbeatAt === undefined ? undefined : now() - heartbeatAt),
  };
}

/** Returns undefined if there are too few cosignatures. */
function quorumMs(checkpoint: string, policy: Policy, { verify }: Primitives): number | undefined {
  const time = quorumTimeOf(checkpoint, policy, verify);
  return time === undefined ? undefined : time * 1000;
}
