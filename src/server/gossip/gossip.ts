// Gossip spreads signed snapshots. It has topics, and a published message reaches all members that
// are connected directly or through others. There are two implementations: libp2p.ts for the
// network, and testutils/fakes/memory-gossip.ts for tests. Both pass the tests in gossip.suite.ts.
//
// A member forwards a message only after the topic's subscriber accepts it, so invalid messages
// travel at most one hop. Messages are signed by their author.
//
// Delivery is best effort: consumers that need every snapshot fetch missing ones from the log. All
// queues are bounded, and dropped messages are counted.

/**
 * The longest message. A signed snapshot with the cosignatures of a large cluster has about 8 KB.
 */
export const MESSAGE_BYTES_MAX = 64 * 1024;

export interface Message {
  readonly data: Uint8Array;
  /** The id of the member that published it. */
  readonly author: string;
  /** The id of the peer that forwarded it. */
  readonly via: string;
}

/**
 * `accept` delivers and forwards the message. `ignore` drops it. `reject` drops it and penalises
 * the peer.
 */
export type Verdict = 'accept' | 'ignore' | 'reject';

export interface Subscriber {
  /** A message is also rejected if this throws. */
  readonly validate: (message: Message) => Verdict;
  /** Called once for each accepted message. */
  readonly receive: (message: Message) => void;
}

export interface Peer {
  readonly id: string;
  /** The address at the other end of the connection, in the form of this implementation. */
  readonly address: string;
}

/** Message counts by outcome since startup. */
export interface GossipStats {
  readonly published: number;
  readonly accepted: number;
  readonly ignored: number;
  readonly rejected: number;
  /** Dropped without validation because of the rate limit. */
  readonly dropped: number;
  /** Peers disconnected for sending too many invalid messages. */
  readonly muted: number;
}

export interface Gossip {
  /** This member's peer id. */
  readonly id: string;
  /** The peer id of the member with this Ed25519 public key. */
  readonly idOf: (publicKey: Uint8Array) => string;
  /** Sends to all peers subscribed to the topic. Resolves with their count, which may be 0. */
  readonly publish: (topic: string, data: Uint8Array) => Promise<number>;
  /** Registers a topic's only subscriber. Returns a function that ends the subscription. */
  readonly subscribe: (topic: string, subscriber: Subscriber) => () => void;
  /**
   * Connects to a member. Resolves with its id, which can also be that of this member itself.
   * Rejects with `unreachable`.
   */
  readonly dial: (address: string) => Promise<string>;
  /** The members that this one is connected to. */
  readonly peers: () => readonly Peer[];
  /** The addresses under which others can reach this member. */
  readonly addresses: () => readonly string[];
  /** Calls back when a peer subscribes to topics and can receive published messages. */
  readonly onListener: (listener: (peerId: string) => void) => void;
  readonly stats: () => GossipStats;
  readonly close: () => Promise<void>;
}
