// Verifies checkpoints from nodes, stores, sinks and archives against the audited tree. One
// signature over a different history proves a fork.
import { type Files } from '../../../src/storage/archive-files.ts';
import { proveInsideBatch } from '../../../src/replay/batch-end.ts';
import { describeCheckpoint } from '../../../src/replay/log-source.ts';
import { continuedBatch } from '../../../src/replay/public-rules.ts';
import { tileSource } from '../../../src/replay/tile-source.ts';
import { openTree, type Tree } from '../../../src/replay/tile-reader.ts';
import { equalBytes } from '../../../src/crypto/encoding.ts';
import { type Hash } from '../../../src/crypto/hash.ts';
import { nativeVerify } from '../../../src/crypto/ed25519-node.ts';
import { type TrustRoot } from '../../../src/verify/trust.ts';
import { QedError } from '../../../src/base/errors.ts';
import { errorCheck, type Check, type CheckName } from './check-result.ts';
import { count } from './format.ts';
import { openHead, type Head } from '../../../src/verify/head.ts';
import { CHECKPOINT, readNote } from '../../../src/archive/signed-notes.ts';
import { unlessLost } from '../../../src/storage/sealed/gaps.ts';
import { proveFork } from '../../../src/replay/stored-head.ts';

export interface ExternalSource {
  readonly files: Files;
  /**
   * Whether the source counts as a comparison. False for the audited location, whose checkpoint
   * cannot confirm itself.
   */
  readonly isCompared: boolean;
  /** Whether the source lists published snapshots, as nodes, stores and sinks do. */
  readonly publishes: boolean;
  /** Reads the snapshots of a sink. Other sources list theirs through `files`. */
  readonly lines?: () => AsyncIterable<string>;
}

/** A checkpoint from another source, or the reason why it could not be read. */
type Observation = { readonly files: Files; readonly checkpoint: Head } | { readonly problem: Check };

export interface CompareOptions {
  readonly tree: Tree;
  readonly target: Head;
  readonly hash: Hash;
}

/** Call this before reading the audited checkpoint, so that growth cannot look like truncation. */
export async function observe(
  others: readonly ExternalSource[],
  trust: TrustRoot,
): Promise<readonly Observation[]> {
  const observations: Observation[] = [];
  for (const { files } of others.filter(({ isCompared }) => isCompared)) {
    try {
      const note = await readNote(files);
      if (note === undefined) throw new QedError('unreachable', 'not found');
      observations.push({ files, checkpoint: openHead(trust, note, 'saved', nativeVerify) });
    } catch (error) {
      const check = errorCheck('compare', error, `${CHECKPOINT} of ${files.name}`);
      // The caller may have named the wrong log.
      observations.push({ problem: { ...check, status: 'incomplete' } });
    }
  }
  return observations;
}

export async function compareCheckpoint(observation: Observation, options: CompareOptions): Promise<Check> {
  if ('problem' in observation) return observation.problem;
  const { files, checkpoint: other } = observation;
  const { target, hash } = options;
  const from = files.name;
  if (other.size <= target.size) {
    const message = `${from} has the same history, with ${count(other.size, 'entry')}.`;
    return (
      (await findFork('compare', from, other, options)) ?? { name: 'compare', status: 'verified', message }
    );
  }
  try {
    const tree = await openTree({ files, hash, checkpoint: other });
    const fork = await findFork('compare', from, target, { ...options, tree, target: other });
    if (fork) return fork;
  } catch (error) {
    // A store or sink serves no tiles. Its checkpoint alone shows that entries are missing.
    if (!(error instanceof QedError) || error.kind === 'bug') throw error;
  }
  const message = `${from} shows a signed checkpoint of ${count(other.size, 'entry')}, but the audited copy has ${count(target.size, 'entry')}: it lags or was truncated.`;
  return { name: 'compare', status: 'incomplete', code: 'head-rollback', message };
}

/** A failed check if `older`, which is at most the tree, is not a prefix of whole batches. */
export async function findFork(
  name: CheckName,
  from: string,
  older: Pick<Head, 'origin' | 'size' | 'root' | 'note'>,
  options: CompareOptions,
): Promise<Check | undefined> {
  const { tree } = options;
  if (older.size === 0) return undefined;
  const startRoot = await unlessLost(() => tree.rootAt(older.size));
  if (!startRoot) {
    const message = `The checkpoint of ${from} ends among lost versions, and cannot be compared.`;
    return { name, status: 'incomplete', code: 'block-damaged', message };
  }
  if (equalBytes(startRoot, older.root)) return unlessLost(() => findInsideBatch(name, from, older, options));
  const message = `The audited history differs from that of ${from}. The log has signed both.`;
  const evidence = await proveFork(older, options);
  return { name, status: 'failed', code: 'consistency-mismatch', message, evidence };
}

async function findInsideBatch(
  name: CheckName,
  from: string,
  older: Pick<Head, 'origin' | 'size' | 'root' | 'note'>,
  { tree, target, hash }: CompareOptions,
): Promise<Check | undefined> {
  if (older.size === tree.size) return undefined;
  const source = { ...tileSource(tree, target.note), log: target.key, hash, inclusion: tree.inclusion };
  const evidence = await proveInsideBatch(older, source);
  if (!evidence) return undefined;
  const { code, message: reason } = continuedBatch(older.size).error;
  const message = `The log signed an invalid ${describeCheckpoint(older)}, known from ${from}: ${reason}`;
  const check = { name, status: 'failed', code, message } as const;
  // Evidence holds the signatures of one key.
  return older.origin === target.origin ? { ...check, evidence } : check;
}
