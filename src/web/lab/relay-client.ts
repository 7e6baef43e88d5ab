// Tracks peers and exchanges Raft messages, RPCs and signed snapshots over the relay. The relay
// only lists connections and their claimed keys; each message is authenticated against the sender's
// key (authenticated-channel.ts).
//
// Message format: a one-byte kind, a u64 request id (requests and responses only), and the body.
import * as z from 'zod';
import type { Clock } from '../../core/base/clock.ts';
import {
  concat,
  decodeHex,
  decodeJson,
  encodeU64,
  encodeUtf8,
  equalBytes,
  readU64,
  U64_BYTES,
} from '../../core/crypto/encoding.ts';
import { PUBLIC_KEY_BYTES } from '../../core/crypto/ed25519.ts';
import { QedError } from '../../core/base/errors.ts';
import { formatError, parseError, toQedError } from '../../server/consensus/peers/peer-error.ts';
import { MEMBERS_MAX } from './routing.ts';
import { createChannel, type Channel } from './authenticated-channel.ts';
import { type MemberKey } from './keys.ts';

/** A connected peer, as reported by the relay. */
export interface RelayPeer {
  /** The connection id. */
  readonly connection: number;
  /** The member number that the peer claims. */
  readonly number: number;
  /** Random per-connection nonce. */
  readonly life: Uint8Array;
  readonly key: Uint8Array;
}

export interface RelayClientOptions {
  readonly key: MemberKey;
  readonly clock: Pick<Clock, 'after'>;
  /** Sends bytes through the relay. Returns false if disconnected. */
  readonly send: (connection: number, bytes: Uint8Array) => boolean;
  readonly onMessage: (from: RelayPeer, bytes: Uint8Array) => void;
  readonly onState: (from: RelayPeer, state: unknown) => void;
  readonly onRequest: (from: RelayPeer, request: unknown) => Promise<unknown>;
}

export const NONCE_BYTES = 16;
const REQUEST_TIMEOUT_MS = 10_000;
const IN_FLIGHT_MAX = 32;
const KINDS = ['message', 'state', 'request', 'response', 'error'] as const;
type Kind = (typeof KINDS)[number];

const hex = (bytes: number) =>
  z
    .string()
    .transform((text) => decodeHex(text, bytes))
    .pipe(z.custom<Uint8Array>(Boolean));
const peerSchema = z.strictObject({
  connection: z.int().min(0).max(255),
  number: z
    .int()
    .min(0)
    .max(MEMBERS_MAX - 1),
  key: hex(PUBLIC_KEY_BYTES),
  life: hex(NONCE_BYTES),
});
const listSchema = z.strictObject({ own: z.int(), present: z.array(peerSchema).max(256) });

interface PeerChannel {
  readonly peer: RelayPeer;
  readonly channel: Channel;
}

interface PendingRequest {
  /** The only connection allowed to respond. */
  readonly to: number;
  readonly resolve: (response: unknown) => void;
  readonly reject: (error: QedError) => void;
}

export class RelayClient {
  readonly #options: RelayClientOptions;
  peers: readonly RelayPeer[] = [];
  #channels = new Map<number, PeerChannel>();
  readonly #pending = new Map<number, PendingRequest>();
  #lastRequestId = 0;

  constructor(options: RelayClientOptions) {
    this.#options = options;
  }

  /** Applies the relay's peer list, given the local connection nonce. False if it is malformed. */
  updatePeers(text: string, nonce: Uint8Array): boolean {
    const list = listSchema.safeParse(decodeJson(encodeUtf8(text))).data;
    if (!list) return false;
    this.peers = list.present.filter(({ connection }) => connection !== list.own);
    const before = this.#channels;
    this.#channels = new Map();
    for (const peer of this.peers) {
      const known = before.get(peer.connection);
      const isSame = known && equalBytes(known.peer.life, peer.life);
      const channel = isSame ? known.channel : this.#open(nonce, peer);
      if (channel) this.#channels.set(peer.connection, { peer, channel });
    }
    return true;
  }

  #open(nonce: Uint8Array, other: RelayPeer): Channel | undefined {
    try {
      return createChannel(this.#options.key.sharedSecret(other.key), nonce, other.life);
    } catch {
      return undefined; // Invalid public key.
    }
  }

  /** Drops all peers when the relay disconnects. */
  clearPeers(): void {
    this.peers = [];
    this.#channels.clear();
  }

  request(to: RelayPeer, request: unknown, signal?: AbortSignal): Promise<unknown> {
    if (this.#pending.size >= IN_FLIGHT_MAX)
      return Promise.reject(new QedError('busy', 'too many requests in flight'));
    this.#lastRequestId += 1;
    const number = this.#lastRequestId;
    const done = new AbortController();
    return new Promise((resolve, reject) => {
      const giveUp = (): void => reject(new QedError('unreachable', `member ${to.number} is not responding`));
      done.signal.addEventListener('abort', this.#options.clock.after(REQUEST_TIMEOUT_MS, giveUp));
      signal?.addEventListener('abort', giveUp, { signal: done.signal });
      this.#pending.set(number, { to: to.connection, resolve, reject });
      if (!this.send(to, 'request', numbered(number, encodeJson(request)))) giveUp();
    }).finally(() => {
      done.abort();
      this.#pending.delete(number);
    });
  }

  receive(connection: number, bytes: Uint8Array): void {
    const { peer, channel } = this.#channels.get(connection) ?? {};
    const content = channel?.open(bytes);
    const kind = content && KINDS[content[0] ?? KINDS.length];
    if (!peer || !kind) return;
    const body = content.subarray(1);
    if (kind === 'message') this.#options.onMessage(peer, body);
    else if (kind === 'state') this.#options.onState(peer, decodeJson(body));
    else this.#handleRpc(peer, kind, readU64(body) ?? 0, body.subarray(U64_BYTES));
  }

  #handleRpc(from: RelayPeer, kind: Kind, number: number, bytes: Uint8Array): void {
    if (kind === 'request') {
      const reply = (how: 'response' | 'error', response: Uint8Array): void =>
        void this.send(from, how, numbered(number, response));
      this.#options.onRequest(from, decodeJson(bytes)).then(
        (response) => reply('response', encodeJson(response)),
        (error: unknown) => reply('error', formatError(toQedError(error))),
      );
      return;
    }
    const request = this.#pending.get(number);
    if (request?.to !== from.connection) return;
    if (kind === 'response') request.resolve(decodeJson(bytes));
    else
      request.reject(
        parseError(bytes) ?? new QedError('server-failed', `${from.number} sent an invalid response`),
      );
  }

  send(to: RelayPeer, kind: Kind, body: Uint8Array): boolean {
    const channel = this.#channels.get(to.connection)?.channel;
    if (!channel) return false;
    return this.#options.send(
      to.connection,
      channel.authenticate(concat(Uint8Array.of(KINDS.indexOf(kind)), body)),
    );
  }
}

function numbered(number: number, bytes: Uint8Array): Uint8Array {
  return concat(encodeU64(number), bytes);
}

function encodeJson(value: unknown): Uint8Array {
  return encodeUtf8(JSON.stringify(value ?? null));
}
