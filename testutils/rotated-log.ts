// A log in memory whose key is rotated, as it was before that and as it is now.
import { KEY_LABEL, labelDigest, withMarks } from '../src/balloon/labels.ts';
import { openChain, rotationsJson } from '../src/balloon/rotations.ts';
import { type Files } from '../src/archive/files.ts';
import { encodeUtf8 } from '../src/crypto/encoding.ts';
import { nativeHash as hash } from '../src/crypto/hash-node.ts';
import { signRotation } from '../src/crypto/signer.ts';
import { keyAfter } from '../src/crypto/log-key.ts';
import { type Trust } from '../src/balloon/verify.ts';
import { filesOfLog } from './memory-files.ts';
import { keyOfSeed, signedLog, type SignedLog } from './signed-log.ts';

export interface RotatedLog {
  /** With the key of seed 1. */
  readonly before: SignedLog;
  /** With the key of seed 2. */
  readonly after: SignedLog;
  /** What the log shows after the rotation. */
  readonly files: Files;
  /** The current key, with the retired one. */
  readonly trust: Trust;
}

/** The rotation is a batch of its own between the others. */
export function rotatedLog(
  first: readonly (readonly Uint8Array[])[],
  then: readonly (readonly Uint8Array[])[],
): RotatedLog {
  const version = first.flat().length;
  const event = encodeUtf8(signRotation('example.org/log', keyOfSeed(1), keyOfSeed(2), 0));
  const filed = { eventDigest: hash.digest(event), labelDigests: [labelDigest(hash, KEY_LABEL)] };
  const { digests } = withMarks([filed], version);
  const rotation = [digests.slice(0, 32), digests.slice(32)];
  const after = signedLog([...first, rotation, ...then], { seed: 2 });
  const shown = filesOfLog(after);
  const rotations = encodeUtf8(JSON.stringify(rotationsJson([{ version, event }])));
  const get: Files['get'] = (path) =>
    path === 'rotations' ? Promise.resolve({ bytes: rotations, tag: '' }) : shown.get(path);
  const trust = { log: keyAfter(after.trust.log, openChain([{ version, event }])) };
  return { before: signedLog(first), after, trust, files: { ...shown, get } };
}

/** A log that rotates after three events, and three other events signed with its retired key. */
export function retiredKeyLogs(): RotatedLog & { readonly forged: SignedLog; readonly forgedFiles: Files } {
  const batches = (name: string) => [0, 1, 2].map((i) => [hash.digest(encodeUtf8(`${name} ${i}`))]);
  const rotated = rotatedLog(batches('event'), batches('later'));
  const forged = signedLog(batches('forged'));
  const shown = filesOfLog(forged);
  const get: Files['get'] = (path) => (path === 'rotations' ? rotated.files : shown).get(path);
  return { ...rotated, forged, forgedFiles: { ...shown, get } };
}
