// Compares a verified file with the stored head of its log, as far as that needs no proof.
import { QedError } from '../../src/base/errors.ts';
import { parseTlogProof } from '../../src/verify/saved/tlog-proof.ts';
import { type FileContent, type ProofFile } from '../../src/client/verify-file.ts';
import { parseCheckpoint } from '../../src/crypto/checkpoint.ts';
import { type Verify } from '../../src/crypto/ed25519.ts';
import { nativeVerify } from '../../src/crypto/ed25519-node.ts';
import { decodeUtf8, equalBytes } from '../../src/crypto/encoding.ts';
import { nativeHash } from '../../src/crypto/hash-node.ts';
import { parseNote } from '../../src/crypto/note.ts';
import { type Verifier } from '../../src/crypto/vkey.ts';
import { parseSignedSnapshot, type Snapshot } from '../../src/protocol/proofs/proof.ts';
import { type Primitives } from '../../src/protocol/proofs/verify.ts';
import { type HeadStore } from '../../src/client/verified-head.ts';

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

/** Ignores other signed texts, such as cosignatures. */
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

/** Throws if the file contradicts the head. Returns what could not be checked. */
export async function compareWithHead(
  file: ProofFile,
  content: FileContent,
  signed: ReadonlySet<string>,
  log: Verifier,
  heads: HeadStore,
): Promise<readonly string[]> {
  const saved = await heads.load();
  if (saved === undefined) return [];
  const head = treeOf(parseSignedSnapshot(saved));
  const trees = treesOf(file, content);
  const all = [...trees, ...checkpointsIn(signed, log)];
  if (all.some(({ size, root }) => size === head.size && !equalBytes(root, head.root)))
    throw new QedError(
      'consistency-mismatch',
      `the file's checkpoint of size ${head.size} contradicts the stored head`,
      { hint: `Keep the file and the stored head as evidence of the fork.` },
    );
  return trees.some(({ size }) => size === head.size) ? [] : ['consistency with the stored head'];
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
