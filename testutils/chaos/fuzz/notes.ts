// Fuzz targets for the signed note and key parsers.
import { isDeepStrictEqual } from 'node:util';
import { openCheckpoint, openCosignatures } from '../../../src/core/crypto/checkpoint.ts';
import { encodeHex } from '../../../src/core/crypto/encoding.ts';
import { openNote } from '../../../src/core/crypto/note.ts';
import { formatVkey, parseVkey } from '../../../src/core/crypto/vkey.ts';
import { type Random } from '../../fixtures/random.ts';
import { NATIVE } from '../../fixtures/signed-log.ts';
import { assertSound, type Target } from './target.ts';
import { mutatedBytes, mutatedText, randomText, randomValue } from './values.ts';
import { type Fixture } from './fixture.ts';

export function noteTargets({ trust, cosigners, notes, vkeys, snapshots, cosigned }: Fixture): Target[] {
  const { log } = trust;
  const texts = new Set(notes.map((note) => note.slice(0, note.lastIndexOf('\n\n') + 1)));
  const note = (random: Random): string | Uint8Array => {
    const kind = random.below(20);
    if (kind === 0) return randomText(random);
    if (kind === 1) return random.bytes(random.below(300));
    if (kind === 2 && random.chance(0.01)) return random.pick(notes).repeat(6000);
    const text = mutatedText(random, random.pick(notes), notes);
    return random.chance(0.5) ? text : mutatedBytes(random, text);
  };
  // Only callers in JavaScript can pass something other than a string.
  const anyNote = (random: Random): string =>
    (random.chance(0.02) ? randomValue(random) : note(random)) as string;
  return [
    {
      name: 'openNote',
      weight: 4,
      kinds: ['verification'],
      run: (random) =>
        assertSound(texts.has(openNote(anyNote(random), [log, ...cosigners], NATIVE.verify).text), 'a note'),
    },
    {
      name: 'openCheckpoint',
      weight: 4,
      kinds: ['verification'],
      run(random) {
        const { size, root } = openCheckpoint(anyNote(random), log, NATIVE.verify);
        const snapshot = snapshots.get(size - 1) ?? '';
        // The second history is signed with the same key. It can only be detected by comparing
        // checkpoints, not by opening one.
        assertSound(
          snapshot.includes(encodeHex(root)) || size === [...snapshots.keys()].at(-1)! + 1,
          'a checkpoint',
        );
      },
    },
    {
      name: 'openCosignatures',
      weight: 4,
      kinds: ['verification'],
      run(random) {
        for (const one of openCosignatures(anyNote(random), cosigners, NATIVE.verify)) {
          assertSound(
            cosigned.some((true_) => isDeepStrictEqual(true_, one)),
            'a cosignature',
          );
        }
      },
    },
    {
      name: 'parseVkey',
      weight: 4,
      kinds: ['caller'],
      run(random) {
        const text = random.chance(0.95)
          ? mutatedText(random, random.pick(vkeys), vkeys)
          : (randomValue(random) as string);
        assertSound(formatVkey(parseVkey(text)) === text, 'a vkey');
      },
    },
  ];
}
