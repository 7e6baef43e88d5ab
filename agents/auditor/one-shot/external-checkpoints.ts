// Verifies checkpoints from nodes, stores, sinks and archives against the audited tree. One
// signature over a different history proves a fork.
import { type Files } from '../../../src/server/storage/archive-files.ts';
import { proveInsideBatch } from '../../../src/server/replay/batch-end.ts';
import { describeCheckpoint } from '../../../src/server/replay/log-source.ts';
import { continuedBatch } from '../../../src/server/replay/public-rules.ts';
import { tileSource } from '../../../src/server/replay/tile-source.ts';
import { openTree, type Tree } from '../../../src/server/replay/tile-reader.ts';
import { type Hash } from '../../../src/core/crypto/hash.ts';
import { nativeVerify } from '../../../src/core/crypto/ed25519-node.ts';
import { type TrustRoot } from '../../../src/core/verify/trust.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { errorCheck, type Check, type CheckName } from './check-result.ts';
import { count } from './format.ts';
import { openHead, type Head, historyLost } from '../../../src/core/verify/head.ts';
import { CHECKPOINT, readNote } from '../../../src/server/archive/signed-notes.ts';
import { unlessLost } from '../../../src/server/storage/sealed/gaps.ts';
import { relateToTiles } from '../../../src/server/replay/stored-head.ts';
import { isRevoked, keyChangeError } from '../../../src/core/verify/relate.ts';
import { NEW_STATE_HINT } from '../pass.ts';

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
  readonly trust: TrustRoot;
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
      observations.push({ files, checkpoint: openHead(trust, note, 'stored', nativeVerify) });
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
  const problem = await checkExtended('compare', from, other, options);
  if (!problem) {
    const message = `${from} has the same history, with ${count(other.size, 'entry')}.`;
    return { name: 'compare', status: 'verified', message };
  }
  if (problem.code !== 'head-rollback') return problem;
  try {
    const tree = await openTree({ files, hash, checkpoint: other });
    const fork = await checkExtended('compare', from, target, { ...options, tree, target: other });
    if (fork) return fork;
  } catch (error) {
    // A store or sink serves no tiles. Its checkpoint alone shows that entries are missing.
    if (!(error instanceof QedError) || error.kind === 'bug') throw error;
  }
  return problem;
}

/** The check that does not pass, unless `kept` is a prefix of whole batches of the tree. */
export async function checkExtended(
  name: CheckName,
  from: string,
  kept: Pick<Head, 'origin' | 'size' | 'root' | 'note'>,
  options: CompareOptions,
): Promise<Check | undefined> {
  const relation = await relateToTiles(options.trust, kept, options);
  const difference = `The audited history differs from that of ${from}`;
  switch (relation.kind) {
    case 'extends':
      return unlessLost(() => findInsideBatch(name, from, kept, options));
    case 'forked': {
      const message = `${difference}. The log has signed both.`;
      return { name, status: 'failed', code: 'consistency-mismatch', message, evidence: relation.evidence };
    }
    case 'shorter': {
      const message = `Events are missing: ${from} shows a signed checkpoint of ${count(kept.size, 'entry')}, but the audited copy has ${count(options.tree.size, 'entry')}: it lags or was truncated.`;
      return { name, status: 'incomplete', code: 'head-rollback', message };
    }
    case 'cut':
      return { ...errorCheck(name, historyLost(kept, relation.cut), from), status: 'incomplete' };
    case 'unproven': {
      const error = keyChangeError(relation, difference, name === 'since' ? NEW_STATE_HINT : undefined);
      const message = `The checkpoint of ${from} ends among lost versions, and cannot be compared.`;
      return error ? errorCheck(name, error) : { name, status: 'incomplete', code: 'block-damaged', message };
    }
  }
}

async function findInsideBatch(
  name: CheckName,
  from: string,
  older: Pick<Head, 'origin' | 'size' | 'root' | 'note'>,
  { tree, target, hash, trust }: CompareOptions,
): Promise<Check | undefined> {
  // A thief can sign the true root of any size.
  if (older.size === 0 || older.size === tree.size || isRevoked(trust, older)) return undefined;
  const source = { ...tileSource(tree, target.note), log: target.key, hash, inclusion: tree.inclusion };
  const evidence = await proveInsideBatch(older, source);
  if (!evidence) return undefined;
  const { code, message: reason } = continuedBatch(older.size).error;
  const message = `The log signed an invalid ${describeCheckpoint(older)}, known from ${from}: ${reason}`;
  const check = { name, status: 'failed', code, message } as const;
  // Evidence holds the signatures of one key.
  return older.origin === target.origin ? { ...check, evidence } : check;
}
