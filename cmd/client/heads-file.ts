// The latest verified head of each log, in one JSON file that is replaced atomically:
//
//   { "format": "qed-heads/v1", "heads": { "<vkey>": <signed snapshot> } }
//
// A head is stored under its own key and all earlier keys of its log. A newer trust file finds it
// through a `past` line, and an outdated one finds a head of an origin that it does not list.
//
// An unreadable file is an error: silently recreating it would hide a rollback.
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { makeDirectorySync } from '../../src/base/make-directory.ts';
import { fieldOf, fieldsOf, isObject } from '../../src/base/json.ts';
import { editFileAtomicSync } from '../../src/base/atomic-file.ts';
import { checkUnchanged, type HeadStore } from '../../src/client/verified-head.ts';
import { QedError, reasonOf, usage } from '../../src/base/errors.ts';
import { formatVkey, type Verifier } from '../../src/crypto/vkey.ts';
import { listedKey, pastOf } from '../../src/verify/head.ts';
import { keysOf, type TreeHead, type TrustRoot } from '../../src/verify/trust.ts';

const FORMAT = 'qed-heads/v1';

type Heads = Map<string, unknown>;

/**
 * Reads the file on every call, because another command may have changed it. `mayReuseOrigin` is
 * for local logs, which are often recreated with a new key.
 */
export function openHeads(path: string, trust: TrustRoot, mayReuseOrigin = false): HeadStore {
  const vkeys = vkeysOf(trust);
  // A bare vkey names no earlier key, so one log can have several heads. Each is compared in turn.
  const compared = new Set<string>();
  function firstUncompared(heads: Heads): unknown {
    if (!mayReuseOrigin) rejectOtherKeys(heads, vkeys);
    const stored = vkeys.map((vkey) => heads.get(vkey));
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
export function listHeads(path: string, trust: TrustRoot, mayReuseOrigin: boolean): unknown[] {
  const heads = readHeads(path);
  if (!mayReuseOrigin) rejectOtherKeys(heads, vkeysOf(trust));
  return [...headsByText(heads, trust).values()];
}

/** Replaces the heads that `listHeads` returned. False if another command has saved one since. */
export function replaceHeads(
  path: string,
  trust: TrustRoot,
  head: unknown,
  listed: readonly unknown[],
): boolean {
  const compared = new Set(listed.map((one) => JSON.stringify(one)));
  let isUnchanged = false;
  editHeads(path, (heads) => {
    isUnchanged = [...headsByText(heads, trust).keys()].every((text) => compared.has(text));
    if (isUnchanged) setHead(heads, trust, head, compared);
  });
  return isUnchanged;
}

function headsByText(heads: Heads, trust: TrustRoot): Map<string, unknown> {
  const stored = vkeysOf(trust).flatMap((vkey) => (heads.has(vkey) ? [heads.get(vkey)] : []));
  return new Map(stored.map((head) => [JSON.stringify(head), head]));
}

function setHead(heads: Heads, trust: TrustRoot, head: unknown, compared: ReadonlySet<string>): void {
  for (const [vkey, old] of heads) if (compared.has(JSON.stringify(old))) heads.set(vkey, head);
  const vkeys = vkeysOf(trust);
  const own = vkeys.indexOf(formatVkey(liveKey(trust, head)));
  for (const vkey of vkeys.slice(0, own + 1)) heads.set(vkey, head);
}

/** Oldest first. */
const vkeysOf = (trust: TrustRoot): string[] => keysOf(trust).map(formatVkey).reverse();

/** The standby key if it signed this verified head, or else the `log` key. */
export function liveKey({ log, next }: TrustRoot, head: unknown): Verifier {
  const isStandby = next && String(fieldOf(head, 'checkpoint')).startsWith(`${next.name}\n`);
  return isStandby ? next : log;
}

/** Where a recovery ended the key that `owner` was saved under. Undefined for a current key. */
export function cutOf(trust: TrustRoot, vkey: string, owner: string): TreeHead | undefined {
  const key = listedKey(trust, vkey);
  if (key) return pastOf(trust, { origin: key.name });
  throw usage(`${owner} belongs to a different log: ${vkey}`, {
    hint: 'If the log was recovered, pass its new trust file with --trust. Otherwise start with a new file.',
  });
}

/** Removes the heads of all listed origins, whatever their keys. */
export function forgetHeads(path: string, trust: TrustRoot): void {
  editHeads(path, (heads) => {
    for (const vkey of heads.keys())
      if (keysOf(trust).some(({ name }) => name === originOf(vkey))) heads.delete(vkey);
  });
}

/** Heads are stored by vkey, so an operator could otherwise rewrite history by publishing a key. */
function rejectOtherKeys(heads: Heads, vkeys: readonly string[]): void {
  for (const vkey of vkeys.filter((one) => !heads.has(one))) {
    const other = [...heads.keys()].find((one) => originOf(one) === originOf(vkey));
    if (other === undefined) continue;
    throw new QedError('vkey-unknown', `the stored head is for the key ${other}, not ${vkey}`, {
      hint: 'An origin never changes its key. If the log was recreated on purpose, run qed client get or qed audit with --forget.',
    });
  }
}

const originOf = (vkey: string): string | undefined => vkey.split('+', 1)[0];

function readHeads(path: string): Heads {
  try {
    const { format, heads } = fieldsOf(JSON.parse(readFileSync(path, 'utf8')));
    if (format !== FORMAT || !isObject(heads)) throw new Error(`not a ${FORMAT} file`);
    return new Map(Object.entries(heads));
  } catch (cause) {
    if (fieldOf(cause, 'code') === 'ENOENT') return new Map();
    throw new QedError('store-failed', `the heads in ${path} cannot be read`, {
      cause,
      hint: 'Repair the file, or remove it to accept the current history of every log.',
    });
  }
}

function editHeads(path: string, edit: (heads: Heads) => void): void {
  try {
    makeDirectorySync(dirname(path));
    editFileAtomicSync(path, () => {
      const heads = readHeads(path);
      edit(heads);
      return `${JSON.stringify({ format: FORMAT, heads: Object.fromEntries(heads) }, null, 2)}\n`;
    });
  } catch (cause) {
    if (fieldOf(cause, 'syscall') === undefined) throw cause;
    throw new QedError('store-failed', `the head could not be written to ${path}: ${reasonOf(cause)}`, {
      cause,
      hint: 'Specify a writable file with --heads.',
    });
  }
}
