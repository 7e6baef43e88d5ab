// The short-lived keys that sign viewer tokens. Each node draws its own, and the private half never
// leaves its memory, so nothing in a data directory, an archive or etcd can make a token.
//
// Public keys bypass the replicated log, so that tokens need neither disk space nor a writable log.
// A node only ever fetches them from its peers: a caller cannot hand it one.
import { randomBytes, type KeyObject } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { writeFileAtomic } from '../../../core/base/atomic-file.ts';
import { logThrottled, type Logger } from '../../../core/base/logger.ts';
import { Lru } from '../../../core/base/lru.ts';
import { Mutex } from '../../../core/base/mutex.ts';
import { repeat } from '../../../core/base/sleep.ts';
import { type MemberRecord } from '../../consensus/peers/members.ts';
import { call, route } from '../../consensus/peers/peer-call.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import {
  nativeVerify,
  privateKeyFromSeed,
  publicKeyOf,
  SEED_BYTES,
  sign,
} from '../../../core/crypto/ed25519-node.ts';
import { decodeJson, encodeHex } from '../../../core/crypto/encoding.ts';
import { type Service, type TokenKeys } from '../node.ts';
import { PEER_API } from '../peer-api.ts';
import {
  isLive,
  KEY_LIFETIME_MS,
  mergeKeyLists,
  NO_KEYS,
  parseKeyList,
  type KeyList,
  type TokenKey,
} from './key-list.ts';

export interface TokenKeysOptions {
  /** The file for the public keys. Without one, a restart forgets them. */
  readonly path: string | undefined;
  readonly self: Pick<MemberRecord, 'nodeId' | 'nodeKey'>;
  readonly members: () => readonly Pick<MemberRecord, 'nodeKey'>[];
  readonly peers: () => readonly Peer[];
  readonly logger: Logger;
}

interface OwnKey extends TokenKey {
  readonly privateKey: KeyObject;
  /** Resolves when the public key is on this disk, and with every peer that responds. */
  readonly published: Promise<unknown>;
}

const POLL_MS = 1_000;
const CHECKED_SIGNATURES_MAX = 2_048;

export async function openTokenKeys(options: TokenKeysOptions): Promise<TokenKeys & Service> {
  const { path, self, members, peers, logger } = options;
  const saving = new Mutex();
  /** A viewer sends one token with many requests. */
  const checked = new Lru<string, { readonly isValid: boolean }>(CHECKED_SIGNATURES_MAX);
  const runningFetches = new Map<string, Promise<boolean>>();
  /** The peers whose list this node has fetched since it started. */
  const fetched = new Set<string>();
  let list = path === undefined ? NO_KEYS : await readKeyList(path);
  let own: OwnKey | undefined;

  async function add(added: KeyList): Promise<void> {
    const before = JSON.stringify(list);
    list = mergeKeyLists(list, added, Date.now());
    if (path === undefined || JSON.stringify(list) === before) return;
    await saving
      .run(() => writeFileAtomic(path, JSON.stringify(list)))
      .catch((error: unknown) =>
        logThrottled(logger, 'warn', `cannot write ${path}; a restart may end viewer tokens early`, error),
      );
  }

  async function fetchFrom(peer: Peer): Promise<void> {
    await add(parseKeyList(await call(peer, PEER_API.tokenKeys, {})));
    fetched.add(peer.nodeId);
  }

  /** Concurrent requests share one call to each peer. Resolves with whether the peer answered. */
  function sharedFetch(peer: Peer): Promise<boolean> {
    const running =
      runningFetches.get(peer.nodeId) ??
      fetchFrom(peer)
        .then(
          () => true,
          () => false,
        )
        .finally(() => runningFetches.delete(peer.nodeId));
    runningFetches.set(peer.nodeId, running);
    return running;
  }

  /** Fetches the keys from before this node started, so that their tokens outlive the issuer. */
  function fetchMissed(): void {
    for (const peer of peers()) if (!fetched.has(peer.nodeId)) void sharedFetch(peer);
  }

  /** Looks for a live key, asking the peers if necessary. A silent peer delays only a miss. */
  async function lookUp(publicKey: string): Promise<TokenKey | 'invalid' | 'unconfirmed'> {
    const known = findLive(publicKey);
    if (known) return known;
    const fetches = peers().map(sharedFetch);
    const all = Promise.all(fetches);
    await Promise.race([
      all,
      ...fetches.map((one) => one.then(() => (findLive(publicKey) ? undefined : all))),
    ]);
    return findLive(publicKey) ?? ((await all).every(Boolean) ? 'invalid' : 'unconfirmed');
  }

  function drawKey(): OwnKey {
    const privateKey = privateKeyFromSeed(randomBytes(SEED_BYTES));
    const key = {
      publicKey: encodeHex(publicKeyOf(privateKey)),
      nodeKey: encodeHex(self.nodeKey),
      expiresAt: Date.now() + KEY_LIFETIME_MS,
    };
    const saved = add({ keys: [key] });
    const announced = peers().map((peer) => call(peer, PEER_API.tokenKeysChanged, { nodeId: self.nodeId }));
    return { ...key, privateKey, published: Promise.allSettled([saved, ...announced]) };
  }

  function findLive(publicKey: string): TokenKey | undefined {
    return list.keys.find((key) => key.publicKey === publicKey && isLive(key, Date.now()));
  }

  return {
    async sign(digest, expiresAt) {
      if (!own || !findLive(own.publicKey) || own.expiresAt < expiresAt) own = drawKey();
      const { publicKey, privateKey, published } = own;
      await published;
      return { key: publicKey, value: Buffer.from(sign(privateKey, digest)).toString('base64url') };
    },
    async check(digest, { key, value }) {
      const found = await lookUp(key);
      if (typeof found === 'string') return found;
      if (!members().some(({ nodeKey }) => encodeHex(nodeKey) === found.nodeKey)) return 'invalid';
      const { isValid } = checked.get(`${key} ${value} ${encodeHex(digest)}`, () => ({
        isValid: nativeVerify(Buffer.from(key, 'hex'), digest, Buffer.from(value, 'base64url')),
      }));
      return isValid ? 'valid' : 'invalid';
    },
    routes: [
      route(PEER_API.tokenKeys, () => list),
      route(PEER_API.tokenKeysChanged, async ({ nodeId }) => {
        const peer = peers().find((one) => one.nodeId === nodeId);
        // A running fetch may predate the new key, so this one is not shared.
        if (peer) await fetchFrom(peer);
        return null;
      }),
    ],
    start() {
      const stop = repeat(POLL_MS, () => {
        fetchMissed();
        return Promise.resolve();
      });
      return {
        async close() {
          await stop();
          await saving.idle();
        },
      };
    },
  };
}

function readKeyList(path: string): Promise<KeyList> {
  return readFile(path).then(
    (bytes) => parseKeyList(decodeJson(bytes)),
    () => NO_KEYS,
  );
}
