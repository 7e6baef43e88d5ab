// The public token keys that a node knows, as it stores them and shows them to its peers. No I/O.
import { z } from 'zod';
import { TOKEN_SECONDS_MAX } from '../../../core/protocol/limits.ts';

export const TOKEN_MS_MAX = TOKEN_SECONDS_MAX * 1000;
/** A key signs for at least an hour, and then outlasts its last token. */
export const KEY_LIFETIME_MS = 2 * TOKEN_MS_MAX;
/** How far the clock of the issuing node may be ahead. */
export const TOKEN_SKEW_MS = 60_000;
/** A node has two live keys, and one more for each recent restart. */
export const KEYS_MAX = 512;

const keyHex = z.string().regex(/^[\da-f]{64}$/);
const tokenKey = z.object({
  publicKey: keyHex,
  /** The public node key of the member that drew the token key. */
  nodeKey: keyHex,
  expiresAt: z.int(),
});
const keyList = z.object({
  keys: z.array(tokenKey).max(KEYS_MAX),
});

export type TokenKey = z.output<typeof tokenKey>;
export type KeyList = z.output<typeof keyList>;

export const NO_KEYS: KeyList = { keys: [] };

/** Anything malformed counts as an empty list, which accepts no token. */
export function parseKeyList(json: unknown): KeyList {
  return keyList.safeParse(json).data ?? NO_KEYS;
}

/** An end too far ahead comes from a wrong clock, and must not prolong access. */
function isRunning(end: number, lifetimeMs: number, now: number): boolean {
  return now < end && end <= now + lifetimeMs + TOKEN_SKEW_MS;
}

export function isLive({ expiresAt }: TokenKey, now: number): boolean {
  return isRunning(expiresAt, KEY_LIFETIME_MS, now);
}

/** Returns what is live in either list. A known key keeps its member and its expiry. */
export function mergeKeyLists(known: KeyList, added: KeyList, now: number): KeyList {
  const byPublicKey = new Map([...added.keys, ...known.keys].map((key) => [key.publicKey, key]));
  const keys = [...byPublicKey.values()]
    .filter((key) => isLive(key, now))
    .sort((a, b) => b.expiresAt - a.expiresAt || a.publicKey.localeCompare(b.publicKey))
    .slice(0, KEYS_MAX);
  return { keys };
}
