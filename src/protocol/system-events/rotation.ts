// Key rotations. The payload is the rotation note (crypto/rotation.ts). The same note appended as a
// client event has no effect.
//
// A log has one key at a time. Only the first rotation from each key is logged.
//
// Nodes and archives serve all rotations as one JSON document, oldest first:
//
//   {"rotations":[{"version":17,"note":"…"}, …]}
//
// The document alone is not a proof. A chain query proves that it is complete and that the
// rotations were logged.
import { portableVerify, type Verify } from '../../crypto/ed25519.ts';
import { decodeUtf8, encodeUtf8 } from '../../crypto/encoding.ts';
import { isSameKey, keyAfter, rotationsOf, type LoggedRotation } from '../../crypto/log-key.ts';
import { openRotation, type Rotation } from '../../crypto/rotation.ts';
import { formatVkey, parseVkey, type Verifier } from '../../crypto/vkey.ts';
import { withPrefixes } from '../../crypto/retired-key.ts';
import { QedError } from '../../base/errors.ts';
import { KIND } from '../entry-kinds.ts';
import { guarded, malformed, readList, readNumber, readObject } from '../proofs/proof.ts';
import { type SystemEvent } from './system-event.ts';

/** Maximum rotations over the lifetime of a log. */
export const ROTATIONS_MAX = 1_000;

export const rotationEvent: SystemEvent<Omit<LoggedRotation, 'version'>> = {
  name: 'rotation',
  kind: KIND.rotation,
  encode: ({ event }) => event,
  decode(event) {
    const rotation = read(event);
    return rotation && { ...rotation, event };
  },
  validate: (rotation, _context, { rotations }) =>
    mayFollow(rotations, rotation) ? undefined : 'does not extend the chain of keys',
  apply: (rotation, { version }, before) => ({
    ...before,
    rotations: [...before.rotations, { ...rotation, version }],
  }),
};

/** True if the rotation validly extends the chain. An empty chain accepts any initial key. */
function mayFollow(before: readonly Rotation[], { old, next }: Rotation): boolean {
  if (before.length >= ROTATIONS_MAX) return false;
  const last = before.at(-1);
  if (last && !isSameKey(last.next, old)) return false;
  return ![...before.map((one) => one.old), old].some((key) => key.id === next.id);
}

export interface RotationsJson {
  readonly rotations: readonly { readonly version: number; readonly note: string }[];
}

/** The JSON document that nodes and archives serve. */
export function rotationsJson(rows: readonly Pick<LoggedRotation, 'version' | 'event'>[]): RotationsJson {
  return { rotations: rows.map(({ version, event }) => ({ version, note: decodeUtf8(event)! })) };
}

/**
 * Parses a rotations document. Throws unless the rotations form a chain and each is signed by both
 * of its keys.
 */
export function openRotations(json: unknown, verify: Verify = portableVerify): readonly LoggedRotation[] {
  return guarded(() => {
    const { rotations } = readObject(json, 'the list of rotations', ['rotations']);
    return openChain(
      readList(rotations, 'rotations', ROTATIONS_MAX).map((item) => {
        const { version, note } = readObject(item, 'a rotation', ['version', 'note']);
        if (typeof note !== 'string') throw malformed('note', 'is not a string');
        return { version: readNumber(version, 'version'), event: encodeUtf8(note) };
      }),
      verify,
    );
  });
}

/**
 * Formats a key file for offline verifiers: the vkey, then a line with the rotation chain, if any.
 * A third line has `prefixes`: pre-rotation checkpoints signed by the current key.
 */
export function formatLogKey(log: Verifier, prefixes: readonly string[] = []): string {
  const rows = rotationsOf(log);
  const lines = [formatVkey(log)];
  if (rows.length > 0) lines.push(JSON.stringify(rotationsJson(rows)));
  if (prefixes.length > 0) lines.push(JSON.stringify({ prefixes }));
  return `${lines.join('\n')}\n`;
}

/** Reads a vkey, with or without the other lines. */
export function parseLogKey(text: string, verify: Verify = portableVerify): Verifier {
  const [vkey = '', rotations, ...rest] = text.trim().split('\n');
  const given = parseVkey(vkey.trim());
  if (rotations === undefined) return given;
  return guarded(() => {
    const log = keyAfter(given, openRotations(JSON.parse(rotations), verify));
    if (rest.length === 0) return log;
    const { prefixes } = readObject(JSON.parse(rest.join('\n')), 'the key file', ['prefixes']);
    const notes = readList(prefixes, 'prefixes', ROTATIONS_MAX).map((note) => {
      if (typeof note !== 'string') throw malformed('a prefix', 'is not a string');
      return note;
    });
    return withPrefixes(log, notes, verify);
  });
}

export function openChain(
  rows: readonly Pick<LoggedRotation, 'version' | 'event'>[],
  verify: Verify = portableVerify,
): readonly LoggedRotation[] {
  const chain: LoggedRotation[] = [];
  for (const { version, event } of rows) {
    const rotation = openRotation(event, verify);
    if (!mayFollow(chain, rotation) || version <= (chain.at(-1)?.version ?? -1))
      throw new QedError('proof-malformed', 'the key rotations do not form a valid chain');
    chain.push({ ...rotation, version, event });
  }
  return chain;
}

function read(event: Uint8Array): Rotation | undefined {
  try {
    return openRotation(event);
  } catch (error) {
    if (error instanceof QedError && error.kind !== 'bug') return undefined;
    throw error;
  }
}
