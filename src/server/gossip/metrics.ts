// Gossip metrics and log messages, shared by servers and agents.
import { type Registry } from 'prom-client';
import { type Gossip } from './gossip.ts';
import { type MembersEvent } from './members.ts';
import { counters, gauge } from '../../core/base/metrics.ts';

export function registerGossipMetrics(registry: Registry, gossip: Gossip): void {
  gauge(registry, 'qed_gossip_peers', 'Connected gossip peers.', () => gossip.peers().length);
  counters(
    registry,
    'qed_gossip_messages_total',
    'Gossip messages by outcome: published, accepted, ignored, rejected (invalid), dropped (over a limit).',
    'end',
    () => {
      const { published, accepted, ignored, rejected, dropped } = gossip.stats();
      return { published, accepted, ignored, rejected, dropped };
    },
  );
  gauge(
    registry,
    'qed_gossip_muted_peers',
    'Peers disconnected for repeatedly sending invalid messages.',
    () => gossip.stats().muted,
  );
}

/** Returns a log line, or undefined to suppress repeated dial failures. */
export function describeMembersEvent(
  event: MembersEvent,
): { readonly level: 'info' | 'warn'; readonly text: string } | undefined {
  switch (event.kind) {
    case 'joined':
      return { level: 'info', text: `gossip: joined ${event.id} at ${event.address}` };
    case 'self':
      return {
        level: 'info',
        text: `gossip: ${event.address} is the local address; waiting for peers`,
      };
    case 'lost':
      return { level: 'warn', text: `gossip: lost ${event.address}; reconnecting` };
    case 'unreachable':
      if (event.tries !== 1 && event.tries % 30 !== 0) return undefined;
      return { level: 'warn', text: `gossip: ${event.why}; retrying (attempt ${event.tries})` };
  }
}
