// Gossip over the network. It uses libp2p with TCP, noise (encryption, and every peer proves its
// Ed25519 key), yamux, and gossipsub, which signs published messages. Only open.ts imports this
// file, and only if gossip is wanted, because libp2p takes a second to load and 75 to 135 MB of
// memory.
import { type KeyObject } from 'node:crypto';
import { privateKeyFromRaw, publicKeyFromRaw } from '@libp2p/crypto/keys';
import { gossipsub, TopicValidatorResult } from '@libp2p/gossipsub';
import { identify } from '@libp2p/identify';
import { noise } from '@libp2p/noise';
import { tcp } from '@libp2p/tcp';
import { yamux } from '@libp2p/yamux';
import { multiaddr } from '@multiformats/multiaddr';
import { createLibp2p } from 'libp2p';
import { affordableConnections } from '../../core/base/file-descriptors.ts';
import { publicKeyOf } from '../../core/crypto/ed25519-node.ts';
import { concat } from '../../core/crypto/encoding.ts';
import { assert, QedError, reasonOf } from '../../core/base/errors.ts';
import { dialAddress, listenAddresses } from './address.ts';
import { MESSAGE_BYTES_MAX, type Gossip, type Verdict } from './gossip.ts';
import { openInbox, type InboxLimits } from './inbox.ts';

export interface Libp2pOptions {
  /** Ed25519. */
  readonly privateKey: KeyObject;
  /** Undefined for all interfaces. */
  readonly host: string | undefined;
  /** 0 for any free port. */
  readonly port: number;
  readonly limits?: Partial<InboxLimits> | undefined;
}

const CONNECTIONS_MAX = 256;
/**
 * The limit for one host. An agent connects only once, but many agents on one machine may start at
 * the same time.
 */
const NEW_CONNECTIONS_A_SECOND = 200;
const HANDSHAKE_MS = 3_000;
/** Unauthenticated connections. More than one host can open within HANDSHAKE_MS. */
const PENDING_CONNECTIONS_MAX = 1024;
const DIAL_MS = 5_000;

const results: Readonly<Record<Verdict, TopicValidatorResult>> = {
  accept: TopicValidatorResult.Accept,
  ignore: TopicValidatorResult.Ignore,
  reject: TopicValidatorResult.Reject,
};

/** Rejects with the system error, such as EADDRINUSE, if the port cannot be bound. */
export async function openLibp2pGossip(options: Libp2pOptions): Promise<Gossip> {
  const inbox = openInbox({
    limits: options.limits,
    now: () => performance.now(),
    onMute(peerId) {
      const peer = node.getPeers().find((one) => one.toString() === peerId);
      if (peer) void node.hangUp(peer).catch(() => undefined);
    },
  });
  const isMuted = (peer: { toString: () => string }): boolean => inbox.isMuted(peer.toString());
  const node = await createLibp2p({
    privateKey: libp2pKey(options.privateKey),
    addresses: { listen: [...listenAddresses(options.host, options.port)] },
    transports: [tcp({ maxConnections: affordableConnections(CONNECTIONS_MAX + PENDING_CONNECTIONS_MAX) })],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    connectionManager: {
      maxConnections: CONNECTIONS_MAX,
      // The default of 5 per second would disconnect agents that start together on one machine.
      inboundConnectionThreshold: NEW_CONNECTIONS_A_SECOND,
      inboundUpgradeTimeout: HANDSHAKE_MS,
      maxIncomingPendingConnections: PENDING_CONNECTIONS_MAX,
      reconnectRetries: 0,
      dialTimeout: DIAL_MS,
    },
    connectionGater: {
      denyInboundEncryptedConnection: isMuted,
      denyOutboundEncryptedConnection: isMuted,
      // Members on one machine or in one network reach each other at private addresses.
      denyDialMultiaddr: () => false,
    },
    services: {
      identify: identify({ protocolPrefix: 'qed' }),
      pubsub: gossipsub({
        allowPublishToZeroTopicPeers: true,
        fallbackToFloodsub: false,
        // Limits a whole RPC frame. The inbox limits individual messages.
        maxInboundDataLength: 16 * MESSAGE_BYTES_MAX,
        // Many agents at one address are normal here, and not an attack.
        scoreParams: { IPColocationFactorWeight: 0 },
      }),
    },
    start: false,
  });
  const { pubsub } = node.services;
  try {
    await node.start();
  } catch (error) {
    await node.stop();
    throw error;
  }
  node.addEventListener('peer:disconnect', ({ detail }) => inbox.removePeer(detail.toString()));

  return {
    id: node.peerId.toString(),
    async publish(topic, data) {
      assert(data.length <= MESSAGE_BYTES_MAX, `a message of ${data.length} bytes`);
      inbox.countPublished();
      return (await pubsub.publish(topic, data)).recipients.length;
    },
    subscribe(topic, subscriber) {
      const forget = inbox.subscribe(topic, subscriber);
      pubsub.topicValidators.set(topic, (peer, message) => {
        if (message.type !== 'signed') return TopicValidatorResult.Reject;
        const { data, from } = message;
        return results[inbox.handle(topic, { data, author: from.toString(), via: peer.toString() })];
      });
      pubsub.subscribe(topic);
      return () => {
        forget();
        pubsub.unsubscribe(topic);
        pubsub.topicValidators.delete(topic);
      };
    },
    async dial(address) {
      const to = multiaddr(dialAddress(address, 'gossip'));
      try {
        return (await node.dial(to, { signal: AbortSignal.timeout(DIAL_MS) })).remotePeer.toString();
      } catch (cause) {
        if (isSelf(cause)) return node.peerId.toString();
        throw new QedError('unreachable', `cannot connect to gossip peer ${address}: ${reasonOf(cause)}`, {
          cause,
        });
      }
    },
    peers() {
      const seen = new Map(
        node.getConnections().map((one) => [one.remotePeer.toString(), one.remoteAddr.toString()]),
      );
      return Array.from(seen, ([id, address]) => ({ id, address }));
    },
    idOf: (publicKey) => publicKeyFromRaw(publicKey).toString(),
    addresses: () => node.getMultiaddrs().map((address) => address.toString()),
    onListener(listener) {
      pubsub.addEventListener('subscription-change', ({ detail }) => listener(detail.peerId.toString()));
    },
    stats: inbox.stats,
    close: async () => node.stop(),
  };
}

function libp2pKey(privateKey: KeyObject) {
  const seed = privateKey.export({ format: 'jwk' }).d;
  assert(seed !== undefined, 'an Ed25519 private key without its seed');
  return privateKeyFromRaw(concat(new Uint8Array(Buffer.from(seed, 'base64url')), publicKeyOf(privateKey)));
}

function isSelf(error: unknown): boolean {
  return error instanceof Error && error.name === 'InvalidPeerIdError';
}
