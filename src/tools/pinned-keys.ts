// The user's trust store: the first vkey seen at each endpoint, and the latest verified head for
// each vkey. It is a single JSON file, replaced atomically:
//
//   {
//     "format": "qed-pins/v1",
//     "vkeys": { "<endpoint>": "<vkey>" },
//     "heads": { "<vkey>": <signed snapshot> }
//   }
//
// After a key rotation, the head includes the rotations and is stored under each of the log's keys,
// so any of them resolves to the current key.
//
// An unreadable file is an error: silently recreating it would trust whichever log responds next.
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { makeDirectorySync } from '../base/make-directory.ts';
import { fieldOf, isObject } from '../base/json.ts';
import { openRotations } from '../protocol/system-events/rotation.ts';
import { editFileAtomicSync } from '../base/atomic-file.ts';
import { checkUnchanged, type HeadStore } from '../client/verified-head.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { keyAfter, type LoggedRotation } from '../crypto/log-key.ts';
import { formatVkey, type Verifier } from '../crypto/vkey.ts';
import { QedError, reasonOf } from '../base/errors.ts';

export interface Pins {
  readonly path: string;
  /** The different vkeys that are pinned for these endpoints. */
  readonly vkeys: (endpoints: readonly string[]) => readonly string[];
  readonly pin: (endpoints: readonly string[], vkey: string) => void;
  /** Removes the pins for these endpoints and the heads of their logs. */
  readonly forget: (endpoints: readonly string[], vkey: string | undefined) => void;
  /** With `unlinked`, it accepts only a head whose rotations include one of those keys. */
  readonly headStore: (vkey: string, unlinked?: readonly string[]) => HeadStore;
  /** The other keys of this origin that have a head. Empty if the vkey has one itself. */
  readonly unlinkedKeys: (vkey: string) => readonly string[];
  /** The last known current key of this log, with its earlier keys. */
  readonly currentKey: (known: Verifier) => Verifier;
}

const FORMAT = 'qed-pins/v1';

interface Content {
  readonly vkeys: ReadonlyMap<string, string>;
  readonly heads: ReadonlyMap<string, unknown>;
}

/** Every method reads the file again, because another command may have changed it. */
export function openPins(path: string): Pins {
  const change = (edit: (content: Content) => Content): void => editPins(path, edit);
  return {
    path,
    vkeys(endpoints) {
      const { vkeys } = readPins(path);
      return [...new Set(endpoints.flatMap((endpoint) => vkeys.get(endpoint) ?? []))];
    },
    pin(endpoints, vkey) {
      change(({ vkeys, heads }) => {
        const pinned = endpoints.map((endpoint) => [endpoint, vkey] as const);
        return { vkeys: new Map([...vkeys, ...pinned]), heads };
      });
    },
    forget(endpoints, vkey) {
      change(({ vkeys, heads }) => {
        const forgotten = new Set([vkey, ...endpoints.map((endpoint) => vkeys.get(endpoint))].map(originOf));
        return {
          vkeys: new Map([...vkeys].filter(([endpoint]) => !endpoints.includes(endpoint))),
          heads: new Map([...heads].filter(([of]) => !forgotten.has(originOf(of)))),
        };
      });
    },
    headStore(vkey, unlinked = []) {
      // A head replaces those of all keys of the log, so the client must first compare each one.
      let conflict: unknown;
      let compared: readonly string[] = [];
      // The caller has checked these. Another command can add a key of this log at any time.
      const seen = new Set(readPins(path).heads.keys());
      return {
        load: () => Promise.resolve(conflict ?? readPins(path).heads.get(vkey)),
        save(head, previous) {
          const isRetry = conflict !== undefined && previous === conflict;
          compared = [JSON.stringify(previous), ...(isRetry ? compared : [])];
          const all = [vkey, ...rotationsOf(head).flatMap(({ old, next }) => [old, next].map(formatVkey))];
          if (!unlinked.some((one) => all.includes(one))) checkLinked(vkey, unlinked);
          change(({ vkeys, heads }) => {
            conflict = all
              .map((one) => heads.get(one))
              .find((one) => one !== undefined && !compared.includes(JSON.stringify(one)));
            checkUnchanged(conflict, previous);
            const added = [...heads.keys()].filter((one) => !seen.has(one) && !all.includes(one));
            checkLinked(
              vkey,
              added.filter((one) => originOf(one) === originOf(vkey)),
            );
            return { vkeys, heads: new Map([...heads, ...all.map((one) => [one, head] as const)]) };
          });
          return Promise.resolve();
        },
      };
    },
    unlinkedKeys(vkey) {
      const { heads } = readPins(path);
      return heads.has(vkey) ? [] : [...heads.keys()].filter((one) => originOf(one) === originOf(vkey));
    },
    currentKey: (known) => keyAfter(known, rotationsOf(readPins(path).heads.get(formatVkey(known)))),
  };
}

/** Heads are stored by vkey, so an operator could otherwise rewrite history by publishing a key. */
export function checkLinked(vkey: string, [other]: readonly string[]): void {
  if (other === undefined) return;
  throw new QedError('vkey-unknown', `the stored head is for ${other}, with no proven rotation to ${vkey}`, {
    hint: 'Use that vkey. If the log was replaced or its key stolen, run qed client get with --forget.',
  });
}

const originOf = (vkey: string | undefined): string | undefined => vkey?.split('+', 1)[0];

function rotationsOf(head: unknown): readonly LoggedRotation[] {
  const fields = object(head);
  return fields?.['rotations'] === undefined
    ? []
    : openRotations({ rotations: fields['rotations'] }, nativeVerify);
}

function readPins(path: string): Content {
  let json: unknown;
  try {
    json = JSON.parse(readFileSync(path, 'utf8'));
  } catch (cause) {
    if (isMissing(cause)) return { vkeys: new Map(), heads: new Map() };
    throw unreadable(path, cause);
  }
  const fields = object(json);
  const [vkeys, heads] = [object(fields?.['vkeys']), object(fields?.['heads'])];
  if (fields?.['format'] !== FORMAT || vkeys === undefined || heads === undefined) throw unreadable(path);
  const texts = Object.entries(vkeys).map(([endpoint, vkey]) => {
    if (typeof vkey !== 'string') throw unreadable(path);
    return [endpoint, vkey] as const;
  });
  return { vkeys: new Map(texts), heads: new Map(Object.entries(heads)) };
}

function editPins(path: string, edit: (content: Content) => Content): void {
  try {
    makeDirectorySync(dirname(path));
    editFileAtomicSync(path, () => {
      const { vkeys, heads } = edit(readPins(path));
      const json = { format: FORMAT, vkeys: Object.fromEntries(vkeys), heads: Object.fromEntries(heads) };
      return `${JSON.stringify(json, null, 2)}\n`;
    });
  } catch (cause) {
    throw fieldOf(cause, 'syscall') === undefined ? cause : unwritable(path, cause);
  }
}

function unwritable(path: string, cause: unknown): QedError {
  return new QedError('store-failed', `the pins could not be written to ${path}: ${reasonOf(cause)}`, {
    cause,
    hint: 'Specify a writable file with --pins.',
  });
}

function isMissing(error: unknown): boolean {
  return fieldOf(error, 'code') === 'ENOENT';
}

function object(json: unknown): Readonly<Record<string, unknown>> | undefined {
  return isObject(json) ? { ...json } : undefined;
}

function unreadable(path: string, cause?: unknown): QedError {
  return new QedError('store-failed', `the pins in ${path} cannot be read`, {
    ...(cause === undefined ? {} : { cause }),
    hint: 'Repair the file, or remove it and compare the vkey that is then pinned with the operator.',
  });
}
