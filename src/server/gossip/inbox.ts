// Transport-independent handling of inbound messages: applies limits, then validates. Each peer is
// rate limited, and muted after repeated invalid messages. Messages over a limit are dropped
// without validation or penalty, because an honest peer may have many to forward.
import { MESSAGE_BYTES_MAX, type Message, type Subscriber, type Verdict } from './gossip.ts';

export interface InboxLimits {
  /** Per-peer rate limit in messages per second, and its burst size. */
  readonly rate: number;
  readonly burst: number;
  /** Number of rejected messages after which a peer is muted. */
  readonly strikesMax: number;
}

/** A log publishes at most ten snapshots a second. */
const inboxLimits: InboxLimits = { rate: 200, burst: 400, strikesMax: 16 };

export interface InboxOptions {
  readonly limits?: Partial<InboxLimits> | undefined;
  /** Monotonic time in milliseconds. */
  readonly now: () => number;
  /** Called when a peer should be disconnected. */
  readonly onMute: (peerId: string) => void;
}

const MUTED_MAX = 10_000;

export function openInbox({ now, onMute, ...options }: InboxOptions) {
  const limits = { ...inboxLimits, ...options.limits };
  const subscribers = new Map<string, Subscriber>();
  const allowances = new Map<string, { tokens: number; at: number }>();
  const strikes = new Map<string, number>();
  const muted = new Set<string>();
  const stats = { published: 0, accepted: 0, ignored: 0, rejected: 0, dropped: 0 };

  /** A token bucket per peer. */
  function isWithinRate(peerId: string): boolean {
    const at = now();
    const before = allowances.get(peerId) ?? { tokens: limits.burst, at };
    const tokens = Math.min(limits.burst, before.tokens + ((at - before.at) * limits.rate) / 1000);
    // Dropped messages cost no tokens, or a fast peer would be starved permanently.
    allowances.set(peerId, { tokens: tokens >= 1 ? tokens - 1 : tokens, at });
    return tokens >= 1;
  }

  function validateMessage({ validate }: Subscriber, message: Message): Verdict {
    if (message.data.length > MESSAGE_BYTES_MAX) return 'reject';
    try {
      return validate(message);
    } catch {
      return 'reject';
    }
  }

  function strike(peerId: string): void {
    const count = (strikes.get(peerId) ?? 0) + 1;
    strikes.set(peerId, count);
    if (count < limits.strikesMax || muted.has(peerId)) return;
    if (muted.size >= MUTED_MAX) muted.clear();
    muted.add(peerId);
    onMute(peerId);
  }

  return {
    subscribe: (topic: string, subscriber: Subscriber): (() => void) => {
      subscribers.set(topic, subscriber);
      return () => void subscribers.delete(topic);
    },
    /** Validates the message and delivers it if accepted. */
    handle: (topic: string, message: Message): Verdict => {
      const subscriber = subscribers.get(topic);
      if (subscriber === undefined || muted.has(message.via)) return 'ignore';
      if (!isWithinRate(message.via)) {
        stats.dropped += 1;
        return 'ignore';
      }
      const verdict = validateMessage(subscriber, message);
      if (verdict === 'accept') {
        stats.accepted += 1;
        subscriber.receive(message);
      } else if (verdict === 'ignore') stats.ignored += 1;
      else {
        stats.rejected += 1;
        strike(message.via);
      }
      return verdict;
    },
    countPublished: (): void => void (stats.published += 1),
    isMuted: (peerId: string) => muted.has(peerId),
    /** Call when a peer disconnects. Only its strike count is retained. */
    removePeer: (peerId: string) => {
      allowances.delete(peerId);
      if (strikes.size > MUTED_MAX) strikes.clear();
    },
    stats: () => ({ ...stats, muted: muted.size }),
  };
}
