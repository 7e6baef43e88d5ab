// Selects the key used to verify the log: one supplied by the user, or else the node's key, pinned
// on first use so that a later change is detected.
//
// State is persisted in the injected browser storage. API keys are never stored there.
import { fieldsOf } from '../../base/json.ts';
import { type Trust } from '../../protocol/proofs/verify.ts';
import { checkUnchanged, type HeadStore } from '../../client/verified-head.ts';
import { parsePolicy } from '../../crypto/policy.ts';
import { formatVkey, LOG_KEY, parseVkey } from '../../crypto/vkey.ts';
import { QedError } from '../../base/errors.ts';

/** The part of a browser's `Storage` that is used. */
export interface BrowserStorage {
  readonly getItem: (name: string) => string | null;
  readonly setItem: (name: string, value: string) => void;
  readonly removeItem: (name: string) => void;
}

export interface PinnedKey {
  readonly vkey: string;
  /** The source of the key. */
  readonly by: 'node' | 'person';
  /** When the key was pinned. */
  readonly since: number;
  /** A C2SP policy whose quorum must cosign every snapshot. */
  readonly policy?: string | undefined;
}

const CHOICE = 'qed.trust';
const HEAD = 'qed.head';

/** Returns the pinned key, pinning the node's reported key on first use. */
export function chooseKey(storage: BrowserStorage, reportedVkey: string, now: number): PinnedKey {
  const remembered = loadPinnedKey(storage);
  if (remembered) return remembered;
  const pinnedKey: PinnedKey = { vkey: reportedVkey, by: 'node', since: now };
  try {
    pinKey(storage, pinnedKey);
  } catch {
    // The page still works, and uses the node's key again on the next visit.
  }
  return pinnedKey;
}

/** The key or policy that the user entered, which a viewer link must not override. */
export function enteredKey(storage: BrowserStorage): PinnedKey | undefined {
  const pinnedKey = loadPinnedKey(storage);
  return pinnedKey?.by === 'person' ? pinnedKey : undefined;
}

/** Throws if browser storage is full or disabled. */
export function pinKey(storage: BrowserStorage, pinnedKey: PinnedKey): void {
  try {
    storage.setItem(CHOICE, JSON.stringify(pinnedKey));
  } catch (cause) {
    throw new QedError('store-failed', 'this browser cannot store the key or policy, so it is not in use', {
      cause,
      hint: 'Free or enable the storage of this site.',
    });
  }
}

export function clearTrust(storage: BrowserStorage): void {
  storage.removeItem(CHOICE);
  storage.removeItem(HEAD);
}

function loadPinnedKey(storage: BrowserStorage): PinnedKey | undefined {
  try {
    const json: unknown = JSON.parse(storage.getItem(CHOICE) ?? '');
    const { vkey, by, since, policy } = fieldsOf(json);
    if (typeof vkey !== 'string' || typeof since !== 'number') return undefined;
    const pinnedKey: PinnedKey = {
      vkey,
      by: by === 'person' ? 'person' : 'node',
      since,
      ...(typeof policy === 'string' ? { policy } : {}),
    };
    trustOf(pinnedKey);
    return pinnedKey;
  } catch {
    return undefined;
  }
}

export function trustOf({ vkey, policy }: Pick<PinnedKey, 'vkey' | 'policy'>): Trust {
  const log = parseVkey(vkey);
  if (log.type !== LOG_KEY) {
    throw new QedError('key-malformed', `${log.name} is a cosigner key, not a log key`);
  }
  return policy === undefined ? { log } : { log, policy: parsePolicy(policy) };
}

/** Parses a user-supplied vkey or policy. A policy without a `log` line keeps the current key. */
export function parseTrustInput(text: string, currentVkey: string): Pick<PinnedKey, 'vkey' | 'policy'> {
  const given = text.trim();
  if (!/^(?:#|(?:log|witness|group|quorum)\s)/m.test(given)) {
    const pinnedKey = { vkey: given };
    trustOf(pinnedKey);
    return pinnedKey;
  }
  const policy = `${given}\n`;
  const [log] = parsePolicy(policy).logs;
  const pinnedKey = { vkey: log ? formatVkey(log.verifier) : currentVkey, policy };
  trustOf(pinnedKey);
  return pinnedKey;
}

/**
 * Persists the latest verified snapshot to detect rollbacks between visits, and forks between tabs.
 * Ignores a snapshot stored for a different key.
 */
export function createHeadStore(storage: BrowserStorage, vkey: string, name = HEAD): HeadStore {
  function read(): unknown {
    try {
      const json = JSON.parse(storage.getItem(name) ?? '') as { vkey?: unknown; head?: unknown };
      return json.vkey === vkey ? json.head : undefined;
    } catch {
      return undefined;
    }
  }
  return {
    load: () => Promise.resolve(read()),
    // eslint-disable-next-line @typescript-eslint/require-await -- stores are asynchronous
    async save(head, previous) {
      checkUnchanged(read(), previous);
      try {
        storage.setItem(name, JSON.stringify({ vkey, head }));
      } catch {
        // Best effort: see `chooseKey`.
      }
    },
  };
}
