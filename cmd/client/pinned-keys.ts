// The user's trust store: the first vkey seen at each endpoint, and the latest verified head for
// each vkey. It is a single JSON file, replaced atomically:
//
//   {
//     "format": "qed-pins/v1",
//     "vkeys": { "<endpoint>": "<vkey>" },
//     "heads": { "<vkey>": <signed snapshot> }
//   }
//
// An unreadable file is an error: silently recreating it would trust whichever log responds next.
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { makeDirectorySync } from '../../src/base/make-directory.ts';
import { fieldOf, isObject } from '../../src/base/json.ts';
import { editFileAtomicSync } from '../../src/base/atomic-file.ts';
import { checkUnchanged, type HeadStore } from '../../src/client/verified-head.ts';
import { QedError, reasonOf } from '../../src/base/errors.ts';

export interface Pins {
  readonly path: string;
  /** The different vkeys that are pinned for these endpoints. */
  readonly vkeys: (endpoints: readonly string[]) => readonly string[];
  readonly pin: (endpoints: readonly string[], vkey: string) => void;
  /** Removes the pins for these endpoints and the heads of their logs. */
  readonly forget: (endpoints: readonly string[], vkey: string | undefined) => void;
  readonly headStore: (vkey: string) => HeadStore;
  /** The other keys of this origin that have a head. Empty if the vkey has one itself. */
  readonly otherKeys: (vkey: string) => readonly string[];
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
    headStore(vkey) {
      // The caller has checked these. Another command can add a key of this origin at any time.
      const seen = new Set(readPins(path).heads.keys());
      return {
        load: () => Promise.resolve(readPins(path).heads.get(vkey)),
        save(head, previous) {
          change(({ vkeys, heads }) => {
            checkUnchanged(heads.get(vkey), previous);
            const added = otherKeysIn(heads, vkey).filter((one) => !seen.has(one));
            rejectOtherKeys(vkey, added);
            return { vkeys, heads: new Map(heads).set(vkey, head) };
          });
          return Promise.resolve();
        },
      };
    },
    otherKeys(vkey) {
      const { heads } = readPins(path);
      return heads.has(vkey) ? [] : otherKeysIn(heads, vkey);
    },
  };
}

/** Heads are stored by vkey, so an operator could otherwise rewrite history by publishing a key. */
export function rejectOtherKeys(vkey: string, [other]: readonly string[]): void {
  if (other === undefined) return;
  throw new QedError('vkey-unknown', `the stored head is for the key ${other}, not ${vkey}`, {
    hint: 'Use that vkey. If the log was replaced or its key stolen, run qed client get with --forget.',
  });
}

const originOf = (vkey: string | undefined): string | undefined => vkey?.split('+', 1)[0];

function otherKeysIn(heads: Content['heads'], vkey: string): readonly string[] {
  return [...heads.keys()].filter((one) => one !== vkey && originOf(one) === originOf(vkey));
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
