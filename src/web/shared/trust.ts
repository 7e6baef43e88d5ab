// Selects what verifies the log: a trust file or vkey that the user entered, or else the node's
// key, pinned on first use so that a later change is detected.
//
// State is persisted in the injected browser storage. API keys are never stored there.
import { fieldsOf } from '../../core/base/json.ts';
import { keysOf, parseTrust, type TrustRoot } from '../../core/verify/trust.ts';
import { checkUnchanged, type HeadStore } from '../../core/verify/live/verified-head.ts';
import { decodeJson } from '../../core/crypto/encoding.ts';
import { formatVkey, parseVkey } from '../../core/crypto/vkey.ts';
import { QedError } from '../../core/base/errors.ts';

/** The part of a browser's `Storage` that is used. */
export interface BrowserStorage {
  readonly getItem: (name: string) => string | null;
  readonly setItem: (name: string, value: string) => void;
  readonly removeItem: (name: string) => void;
}

export interface PinnedKey {
  /** A trust file or a vkey. */
  readonly text: string;
  /** The source of the key. */
  readonly by: 'node' | 'person';
  /** When the key was pinned. */
  readonly since: number;
}

const CHOICE = 'qed.trust';
const HEAD = 'qed.head';

/** Returns the pinned key, pinning the node's reported key on first use. */
export function chooseKey(storage: BrowserStorage, reportedVkey: string, now: number): PinnedKey {
  const remembered = loadPinnedKey(storage);
  if (remembered) return remembered;
  const pinnedKey: PinnedKey = { text: reportedVkey, by: 'node', since: now };
  try {
    pinKey(storage, pinnedKey);
  } catch {
    // The page still works, and uses the node's key again on the next visit.
  }
  return pinnedKey;
}

/** The key or trust file that the user entered, which a viewer link must not override. */
export function enteredKey(storage: BrowserStorage): PinnedKey | undefined {
  const pinnedKey = loadPinnedKey(storage);
  return pinnedKey?.by === 'person' ? pinnedKey : undefined;
}

/** Throws if browser storage is full or disabled. */
export function pinKey(storage: BrowserStorage, pinnedKey: PinnedKey): void {
  try {
    storage.setItem(CHOICE, JSON.stringify(pinnedKey));
  } catch (cause) {
    throw new QedError(
      'store-failed',
      'this browser cannot store the key or trust file, so it is not in use',
      {
        cause,
        hint: 'Free or enable the storage of this site.',
      },
    );
  }
}

export function clearTrust(storage: BrowserStorage): void {
  storage.removeItem(CHOICE);
  storage.removeItem(HEAD);
}

function loadPinnedKey(storage: BrowserStorage): PinnedKey | undefined {
  try {
    const json: unknown = JSON.parse(storage.getItem(CHOICE) ?? '');
    const { text, by, since } = fieldsOf(json);
    if (typeof text !== 'string' || typeof since !== 'number') return undefined;
    parseTrust(text);
    return { text, by: by === 'person' ? 'person' : 'node', since };
  } catch {
    return undefined;
  }
}

/** Validates a trust file or vkey. Pasted text often lacks the final newline. */
export function parseTrustInput(input: string): string {
  const text = `${input.trim()}\n`;
  parseTrust(text);
  return text;
}

/**
 * Persists the latest verified snapshot to detect rollbacks between visits, and forks between tabs.
 * Ignores a snapshot of another log: one whose trust file had no key in common with this one.
 */
export function createHeadStore(
  storage: BrowserStorage,
  trust: TrustRoot,
  onLost?: (head: unknown) => void,
  name = HEAD,
): HeadStore {
  const vkeys = keysOf(trust).map(formatVkey);
  /** Without browser storage, the page and its worker must still share one head. */
  let unsaved: unknown;
  function read(): unknown {
    if (unsaved !== undefined) return unsaved;
    try {
      const { vkeys: stored, head } = fieldsOf(JSON.parse(storage.getItem(name) ?? ''));
      return Array.isArray(stored) && vkeys.some((vkey) => stored.includes(vkey)) ? head : undefined;
    } catch {
      return undefined;
    }
  }
  return {
    load: () => Promise.resolve(read()),
    setAside(head) {
      onLost?.(head);
      return Promise.resolve();
    },
    // eslint-disable-next-line @typescript-eslint/require-await -- stores are asynchronous
    async save(head, previous) {
      checkUnchanged(read(), previous);
      try {
        storage.setItem(name, JSON.stringify({ vkeys, head, seenAt: Date.now() }));
        unsaved = undefined;
      } catch {
        unsaved = head;
      }
    },
  };
}

/** A store that starts empty, and never touches the browser's storage. */
export function createTemporaryHeadStore(): HeadStore {
  let stored: unknown;
  return {
    load: () => Promise.resolve(stored),
    // eslint-disable-next-line @typescript-eslint/require-await -- stores are asynchronous
    async save(head, previous) {
      checkUnchanged(stored, previous);
      stored = head;
    },
  };
}

/**
 * The key of a viewer link in its one spelling, or '' if the text is not one key. A viewer
 * remembers its visits by this text, so that whitespace around a key cannot hide a change of key.
 */
export function parseLinkKey(text: string): string {
  try {
    return formatVkey(parseVkey(text.trim()));
  } catch {
    return '';
  }
}

/** Each link's key has a head of its own, because a link must not replace the console's head. */
export const viewerHeadName = (vkey: string): string => `qed.viewer-head ${vkey}`;

/** One origin can serve several logs, under different paths. */
const viewerKeyName = (address: string): string => `qed.viewer-key ${address}`;

/** What a viewer has verified under another key than that of its link. */
export interface EarlierVisit {
  readonly vkey: string;
  /** The stored snapshot, which is not validated. */
  readonly head: unknown;
  /** When the browser stored the snapshot, by its own clock. */
  readonly seenAt: number | undefined;
}

/**
 * Remembers the link's key, and returns the visits to this address under other keys, oldest first.
 * Every key counts until the reader confirms a later one: otherwise a second change could drop what
 * was shown after the first. A key that has never verified anything does not count, because anyone
 * can make up a link.
 */
export function checkViewerKey(
  storage: BrowserStorage,
  address: string,
  vkey: string,
): readonly EarlierVisit[] {
  const visits: EarlierVisit[] = [];
  try {
    for (const known of storage.getItem(viewerKeyName(address))?.split('\n') ?? []) {
      const stored = storage.getItem(viewerHeadName(known));
      if (known === vkey || stored === null) continue;
      const { head, seenAt } = fieldsOf(decodeJson(stored));
      visits.push({ vkey: known, head, seenAt: typeof seenAt === 'number' ? seenAt : undefined });
    }
    storage.setItem(viewerKeyName(address), [...visits.map((visit) => visit.vkey), vkey].join('\n'));
  } catch {
    // Without storage, the viewer says that it remembers no earlier visit.
  }
  return visits;
}

/** Makes `vkey` the only key to compare later links with. The heads of other keys are kept. */
export function acceptViewerKey(storage: BrowserStorage, address: string, vkey: string): void {
  try {
    storage.setItem(viewerKeyName(address), vkey);
  } catch {
    // The page still works, and reports a changed key again on the next visit.
  }
}
