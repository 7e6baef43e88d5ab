// The latest verified head of each log, in one JSON file that is replaced atomically:
//
//   { "format": "qed-heads/v1", "heads": { "<vkey>": <signed snapshot> },
//     "earlier": { "<vkey>": [{ "size": 7, "root": "<hex>" }] } }
//
// A head is stored under its own key and all earlier keys of its log. A newer trust file finds it
// through a `past` line, and an outdated one finds a head of an origin that it does not list.
//
// An unreadable file is an error: silently recreating it would hide a rollback.
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { makeDirectorySync } from '../../src/core/base/make-directory.ts';
import { fieldOf, fieldsOf, isObject } from '../../src/core/base/json.ts';
import { editFileAtomicSync } from '../../src/core/base/atomic-file.ts';
import { checkUnchanged, type HeadStore } from '../../src/core/verify/live/verified-head.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { decodeHex, encodeHex, isSize } from '../../src/core/crypto/encoding.ts';
import { formatVkey } from '../../src/core/crypto/vkey.ts';
import { thinRoots } from '../../src/server/replay/stored-head.ts';
import { liveKey } from '../../src/core/verify/saved-key.ts';
import { keysOf, type TreeHead, type TrustRoot } from '../../src/core/verify/trust.ts';
import { cutOf, survivingSize } from '../../src/core/verify/relate.ts';

const FORMAT = 'qed-heads/v1';

export interface HeadRecord {
  readonly head: unknown;
  /** The roots of some heads that this one has replaced, in ascending order. */
  readonly earlier: readonly TreeHead[];
}

/** In the order in which the keys were first stored. */
type Heads = Map<string, HeadRecord>;

/**
 * Reads the file on every call, because another command may have changed it. `mayReuseOrigin` is
 * for local logs, which are often recreated with a new key.
 */
export function openHeads(path: string, trust: TrustRoot, mayReuseOrigin = false): HeadStore {
  const vkeys = vkeysOf(trust);
  // A bare vkey names no earlier key, so one log can have several heads. Each is compared in turn.
  const compared = new Set<string>();
  function firstUncompared(heads: Heads): unknown {
    if (!mayReuseOrigin) rejectOtherKeys(heads, trust);
    const stored = vkeys.map((vkey) => heads.get(vkey)?.head);
    return stored.find((head) => head !== undefined && !compared.has(JSON.stringify(head)));
  }
  // Before any request, so that a command that cannot verify changes nothing.
  firstUncompared(readHeads(path));
  return {
    load: () => Promise.resolve(firstUncompared(readHeads(path))),
    save(head, previous) {
      compared.add(JSON.stringify(previous));
      editHeads(path, (heads) => {
        checkUnchanged(firstUncompared(heads), previous);
        setHead(heads, trust, head, compared);
      });
      compared.clear();
      return Promise.resolve();
    },
  };
}

/** The distinct heads of a log. See `openHeads`. */
export function listHeads(path: string, trust: TrustRoot, mayReuseOrigin: boolean): HeadRecord[] {
  const heads = readHeads(path);
  if (!mayReuseOrigin) rejectOtherKeys(heads, trust);
  return [...headsByText(heads, trust).values()];
}

/** Replaces the heads that `listHeads` returned. False if another command has saved one since. */
export function replaceHeads(
  path: string,
  trust: TrustRoot,
  head: unknown,
  listed: readonly HeadRecord[],
): boolean {
  const compared = new Set(listed.map((one) => JSON.stringify(one.head)));
  let isUnchanged = false;
  editHeads(path, (heads) => {
    isUnchanged = [...headsByText(heads, trust).keys()].every((text) => compared.has(text));
    if (isUnchanged) setHead(heads, trust, head, compared);
  });
  return isUnchanged;
}

function headsByText(heads: Heads, trust: TrustRoot): Map<string, HeadRecord> {
  const stored = vkeysOf(trust).flatMap((vkey) => heads.get(vkey) ?? []);
  return new Map(stored.map((record) => [JSON.stringify(record.head), record]));
}

function setHead(heads: Heads, trust: TrustRoot, head: unknown, compared: ReadonlySet<string>): void {
  const replaced = [...heads].filter(([, old]) => compared.has(JSON.stringify(old.head)));
  const roots = replaced.flatMap(([, old]) => survivingRoots(trust, old));
  const record = { head, earlier: thinRoots(roots, treeOf(head)?.size ?? 0) };
  for (const [vkey] of replaced) heads.set(vkey, record);
  const vkeys = vkeysOf(trust);
  const own = vkeys.indexOf(formatVkey(liveKey(trust, head)));
  for (const vkey of vkeys.slice(0, own + 1)) heads.set(vkey, record);
}

/** The roots of a replaced head that the log must still have. */
function survivingRoots(trust: TrustRoot, { head, earlier }: HeadRecord): TreeHead[] {
  const tree = treeOf(head);
  if (!tree) return [];
  const origin = String(fieldOf(head, 'checkpoint')).split('\n', 1)[0]!;
  const surviving = survivingSize(trust, { origin, size: tree.size });
  // A thief may have signed all of them.
  if (cutOf(trust, { origin, size: tree.size })?.isRevoked) return [];
  return [...earlier, tree].filter(({ size }) => size <= surviving);
}

function treeOf(head: unknown): TreeHead | undefined {
  const { version, historyDigest } = fieldsOf(fieldOf(head, 'snapshot'));
  return parseRoot({ size: Number(version) + 1, root: historyDigest });
}

function parseRoot(json: unknown): TreeHead | undefined {
  const { size, root: hex } = fieldsOf(json);
  const root = typeof hex === 'string' ? decodeHex(hex) : undefined;
  return typeof size === 'number' && isSize(size) && root ? { size, root } : undefined;
}

/** Oldest first. */
const vkeysOf = (trust: TrustRoot): string[] => keysOf(trust).map(formatVkey).reverse();

/** Removes the heads of all listed origins, whatever their keys. */
export function forgetHeads(path: string, trust: TrustRoot): void {
  editHeads(path, (heads) => {
    for (const vkey of heads.keys())
      if (keysOf(trust).some(({ name }) => name === originOf(vkey))) heads.delete(vkey);
  });
}

/** Heads are stored by vkey, so an operator could otherwise rewrite history by publishing a key. */
function rejectOtherKeys(heads: Heads, trust: TrustRoot): void {
  const [changed] = changedKeys(heads, trust);
  if (!changed) return;
  throw new QedError('vkey-unknown', `the stored head is for the key ${changed.first}, not ${changed.vkey}`, {
    hint: 'An origin never changes its signing key. If the log was recreated on purpose, run qed client get or qed audit with --forget.',
  });
}

/** The keys under which the listed origins were first known, where those differ. */
export function otherKeys(path: string, trust: TrustRoot): string[] {
  return changedKeys(readHeads(path), trust).map(({ first }) => first);
}

/** An origin keeps its first key, even after a local log has stored a head under another. */
function changedKeys(heads: Heads, trust: TrustRoot): { vkey: string; first: string }[] {
  return vkeysOf(trust).flatMap((vkey) => {
    const first = [...heads.keys()].find((one) => originOf(one) === originOf(vkey)) ?? vkey;
    return first === vkey ? [] : [{ vkey, first }];
  });
}

const originOf = (vkey: string): string | undefined => vkey.split('+', 1)[0];

function readHeads(path: string): Heads {
  try {
    const { format, heads, earlier } = fieldsOf(JSON.parse(readFileSync(path, 'utf8')));
    if (format !== FORMAT || !isObject(heads)) throw new Error(`not a ${FORMAT} file`);
    return new Map(
      Object.entries(heads).map(([vkey, head]) => [
        vkey,
        { head, earlier: parseRoots(fieldOf(earlier, vkey)) },
      ]),
    );
  } catch (cause) {
    if (fieldOf(cause, 'code') === 'ENOENT') return new Map();
    throw new QedError('store-failed', `the heads in ${path} cannot be read`, {
      cause,
      hint: 'Repair the file, or remove it to accept the current history of every log.',
    });
  }
}

function parseRoots(json: unknown = []): TreeHead[] {
  const roots = Array.isArray(json) ? json.map(parseRoot) : undefined;
  if (!roots?.every((root) => root !== undefined)) throw new Error('invalid earlier roots');
  return roots;
}

function formatHeads(records: Heads): string {
  const heads = Object.fromEntries([...records].map(([vkey, { head }]) => [vkey, head]));
  const roots = [...records]
    .filter(([, { earlier }]) => earlier.length > 0)
    .map(
      ([vkey, { earlier }]) =>
        [vkey, earlier.map(({ size, root }) => ({ size, root: encodeHex(root) }))] as const,
    );
  const earlier = roots.length > 0 ? Object.fromEntries(roots) : undefined;
  return `${JSON.stringify({ format: FORMAT, heads, earlier }, null, 2)}\n`;
}

function editHeads(path: string, edit: (heads: Heads) => void): void {
  try {
    makeDirectorySync(dirname(path));
    editFileAtomicSync(path, () => {
      const heads = readHeads(path);
      edit(heads);
      return formatHeads(heads);
    });
  } catch (cause) {
    if (fieldOf(cause, 'syscall') === undefined) throw cause;
    throw new QedError('store-failed', `the head could not be written to ${path}: ${reasonOf(cause)}`, {
      cause,
      hint: 'Specify a writable file with --heads.',
    });
  }
}
