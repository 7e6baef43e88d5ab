// Compares a verified file with the stored heads of its log, as far as that needs no proof.
import { QedError } from '../../src/base/errors.ts';
import { parseTlogProof } from '../../src/client/tlog-proof.ts';
import { readSaved } from '../../src/client/verified-head.ts';
import { type FileContent, type ProofFile } from '../../src/client/verify-file.ts';
import { parseCheckpoint } from '../../src/crypto/checkpoint.ts';
import { type Verify } from '../../src/crypto/ed25519.ts';
import { nativeVerify } from '../../src/crypto/ed25519-node.ts';
import { decodeUtf8 } from '../../src/crypto/encoding.ts';
import { nativeHash } from '../../src/crypto/hash-node.ts';
import { vkeysOf } from '../../src/crypto/log-key.ts';
import { parseNote } from '../../src/crypto/note.ts';
import { formatVkey, type Verifier } from '../../src/crypto/vkey.ts';
import { type Snapshot } from '../../src/protocol/proofs/proof.ts';
import { type Primitives } from '../../src/protocol/proofs/verify.ts';
import { checkLinked, type Pins } from '../../src/tools/pinned-keys.ts';

interface Tree {
  readonly size: number;
  readonly root: Uint8Array;
}

/**
 * Returns primitives that record each checkpoint that they verify. Besides its main one, a file can
 * have checkpoints for erasures, rules and cosignatures.
 */
export function recordCheckpoints(): {
  readonly primitives: Primitives;
  readonly signed: ReadonlySet<string>;
} {
  const signed = new Set<string>();
  const verify: Verify = (publicKey, message, signature) => {
    const isValid = nativeVerify(publicKey, message, signature);
    if (isValid) signed.add(decodeUtf8(message) ?? '');
    return isValid;
  };
  return { primitives: { hash: nativeHash, verify }, signed };
}

/** Ignores other signed texts, such as rotations and cosignatures. */
function checkpointsIn(signed: ReadonlySet<string>, log: Verifier): readonly Tree[] {
  return [...signed].flatMap((text) => {
    try {
      const { origin, size, root } = parseCheckpoint(text);
      return origin === log.name ? { size, root } : [];
    } catch {
      return [];
    }
  });
}

/** Throws if the file contradicts a head. Returns what could not be checked. */
export async function compareWithHeads(
  file: ProofFile,
  content: FileContent,
  signed: ReadonlySet<string>,
  log: Verifier,
  pins: Pins,
): Promise<readonly string[]> {
  const [vkey, own] = [formatVkey(log), vkeysOf(log)];
  checkLinked(
    vkey,
    pins.unlinkedKeys(vkey).filter((one) => !own.includes(one)),
  );
  const trees = treesOf(file, content);
  const all = [...trees, ...checkpointsIn(signed, log)];
  let isCompared = true;
  for (const key of own) {
    const saved = await pins.headStore(key).load();
    if (saved === undefined) continue;
    const head = treeOf(readSaved(saved, { hash: nativeHash, verify: nativeVerify }).signed);
    const conflict = all.find((tree) => contradicts(tree, head));
    if (conflict)
      throw new QedError(
        'consistency-mismatch',
        `the file's checkpoint of size ${conflict.size} contradicts the stored head of size ${head.size}`,
        { hint: `Keep the file and ${pins.path} as evidence of the fork.` },
      );
    isCompared &&= trees.some(({ size }) => size === head.size);
  }
  return isCompared ? [] : ['consistency with the stored head'];
}

function treesOf(file: ProofFile, content: FileContent): readonly Tree[] {
  if (file.kind === 'tlog-proof')
    return [parseCheckpoint(parseNote(parseTlogProof(file.text).checkpoint).text)];
  if (content.kind === 'incremental') return [content.start, content.end].map(treeOf);
  return content.kind === 'tlog-proof' ? [] : [treeOf(content)];
}

function treeOf({ snapshot }: { readonly snapshot: Snapshot }): Tree {
  return { size: snapshot.version + 1, root: snapshot.historyDigest };
}
