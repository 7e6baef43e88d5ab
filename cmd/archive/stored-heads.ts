// Applies the heads file of the client commands to commands that read tiles, so that no source can
// show a history that contradicts what another one has shown.
import { type InferredOptionTypes } from 'yargs';
import { isLoopbackUrl } from '../../src/core/base/address.ts';
import { ifValid, hasCode, QedError, reasonOf } from '../../src/core/base/errors.ts';
import { nativeVerify as verify } from '../../src/core/crypto/ed25519-node.ts';
import { nativeHash as hash } from '../../src/core/crypto/hash-node.ts';
import { checkPolicy } from '../../src/core/crypto/policy.ts';
import { formatSignedSnapshot, parseSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import {
  compareWithStored,
  notCheckedBy,
  relateToTiles,
  unknown,
  worstOf,
  type CheckHistory,
  type HeadComparison,
  type SignedTree,
  type StoredHead,
  type StoredHeads,
} from '../../src/server/replay/stored-head.ts';
import { decodeEntry, ENTRY_BYTES } from '../../src/core/trees/history/entry.ts';
import { TILE_WIDTH } from '../../src/core/trees/history/position.ts';
import { historyLost, pastOf } from '../../src/core/verify/head.ts';
import { openSnapshot, type OpenedSnapshot } from '../../src/core/verify/snapshot-head.ts';
import { type TrustRoot } from '../../src/core/verify/trust.ts';
import { splitList } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { type headOptions } from '../cli/trust-flag.ts';
import { headsPath, saveEvidence, saveLostHead } from '../client/connect.ts';
import { forgetHeads, listHeads, otherKeys, replaceHeads, type HeadRecord } from '../client/heads-file.ts';
import { isUrl } from './locations.ts';
import { cutOf, survivingSize } from '../../src/core/verify/relate.ts';
import { type Caveat } from '../../src/core/verify/caveats.ts';

export interface HeadsFile extends StoredHeads {
  /** Like `compare`, but saves the evidence of a conflict and throws. */
  readonly check: CheckHistory;
  /**
   * Like `check`, but also throws if a gap prevents the comparison. A copy or a restore reports
   * every gap itself, whereas a query that needs no lost event would be verified.
   */
  readonly checkForQueries: CheckHistory;
  /** What the last `check` could not compare. */
  readonly caveats: () => readonly Caveat[];
  /** The stored checkpoints of the current origin. */
  readonly checkpoints: readonly string[];
}

/** `location` is the source that the command reads. Throws if the file cannot be used. */
export function openStoredHeads(
  location: string,
  trust: TrustRoot,
  flags: InferredOptionTypes<typeof headOptions>,
  context: ProcessContext,
): HeadsFile {
  const path = headsPath(flags, context);
  const list = () => listHeads(path, trust, flags.heads === undefined && isLocal(location));
  const open = ({ head, earlier }: HeadRecord): StoredHead => ({ ...openStored(trust, head), earlier });
  // Read before the source, so that growth cannot look like a rollback.
  const initial = flags.forget ? [] : list().map(open);
  const underOtherKeys = (flags.forget ? [] : otherKeys(path, trust)).map((vkey) =>
    unknown('trust', 0, { code: 'stored-head', cause: 'other-key', vkey }),
  );
  let mustForget = flags.forget;
  let caveats: readonly Caveat[] = [];

  /** Only after the source has shown a signed tree, so that a mistyped location costs no head. */
  function forget(): void {
    if (mustForget) forgetHeads(path, trust);
    mustForget = false;
  }

  async function compare(signed: SignedTree, heads = initial): Promise<HeadComparison> {
    const all = await Promise.all(heads.map((head) => compareWithStored(trust, head, signed, hash)));
    return worstOf([...underOtherKeys, ...all]);
  }

  async function check(signed: SignedTree, heads = initial): Promise<HeadComparison> {
    const comparison = await compare(signed, heads);
    forget();
    if (comparison.relation !== 'conflicting') return comparison;
    if (comparison.evidence) saveEvidence(comparison.evidence, context);
    throw comparison.error;
  }

  async function advance(signed: SignedTree): Promise<void> {
    forget();
    if (!(await isStorable(trust, signed))) return;
    // Repeats if another command stores a head in between.
    for (;;) {
      const stored = list();
      const heads = stored.map(open);
      if (!mayReplace(await check(signed, heads))) return;
      if (!heads.every((head) => supersedes(trust, signed, head))) return;
      const latest = await signedSnapshotOf(signed);
      const lost = heads.filter((head) => cutOf(trust, head));
      for (const head of lost) await saveLostHead(formatSignedSnapshot(head.signed), context);
      if (!replace(latest, stored)) continue;
      if (lost[0]) throw historyLost(lost[0], cutOf(trust, lost[0])!);
      return;
    }
  }

  /** An audit must work on a read-only machine, and its verdict does not depend on this write. */
  function replace(...change: [head: unknown, compared: readonly HeadRecord[]]): boolean {
    try {
      return replaceHeads(path, trust, ...change);
    } catch (error) {
      if (!hasCode(error, 'store-failed')) throw error;
      context.err(`Warning: ${reasonOf(error)}. Specify a writable file with --heads.`);
      return true;
    }
  }

  return {
    size: Math.max(0, ...initial.map((head) => survivingSize(trust, head))),
    compare: (signed) => compare(signed),
    check: async (signed) => void (caveats = notCheckedBy(await check(signed))),
    async checkForQueries(signed) {
      const comparison = await check(signed);
      if (comparison.relation === 'unknown' && comparison.cause === 'gap') throw hiddenByGap(location);
      caveats = notCheckedBy(comparison);
    },
    caveats: () => caveats,
    checkpoints: initial.filter((head) => !pastOf(trust, head)).map(({ signed }) => signed.checkpoint),
    advance,
  };
}

/** After a recovery, the trust file's root takes the place of the head; `isStorable` proves it. */
function mayReplace(comparison: HeadComparison): boolean {
  return comparison.relation === 'unknown'
    ? comparison.cause === 'trust'
    : comparison.relation === 'consistent';
}

function hiddenByGap(location: string): QedError {
  return new QedError(
    'block-damaged',
    `cannot compare ${location} with the history that you verified before: it has lost the versions around your stored head`,
    {
      hint: 'Use a copy without that gap. To read this copy although it may have been rewritten, add --heads with a new file.',
    },
  );
}

function openStored(trust: TrustRoot, json: unknown): OpenedSnapshot {
  try {
    return openSnapshot(trust, parseSignedSnapshot(json), 'stored', { hash, verify });
  } catch (cause) {
    if (!hasCode(cause, 'trust-outdated')) throw cause;
    throw new QedError('trust-outdated', `cannot compare with the stored head: ${reasonOf(cause)}`, {
      cause,
      hint: `The log has changed its signing key. Pass its new trust file. To copy an archive of ${trust.log.name}, or read one that is revoked or has lost events, keep this trust file and add --heads with a new file.`,
    });
  }
}

/** As for nodes on loopback, local logs are often recreated with a new key. */
function isLocal(location: string): boolean {
  return isUrl(location) ? splitList([location]).every(isLoopbackUrl) : !location.startsWith('s3://');
}

/** Whether a client would accept the checkpoint from a node. Others must not displace its head. */
async function isStorable(trust: TrustRoot, { target, tree }: SignedTree): Promise<boolean> {
  if (tree.size === 0 || pastOf(trust, target)) return false;
  const [cut] = trust.past;
  if (cut && (await relateToTiles(trust, cut, { target, tree })).kind !== 'extends') return false;
  const { policy } = trust;
  return !policy || ifValid(() => checkPolicy(target.note, policy, verify)) !== undefined;
}

/** The head must be consistent with the tree. It never moves back to an earlier size or origin. */
function supersedes(trust: TrustRoot, { target }: SignedTree, head: OpenedSnapshot): boolean {
  if (head.origin === target.origin) return target.size > head.size;
  return head.origin !== trust.next?.name && target.size >= survivingSize(trust, head);
}

async function signedSnapshotOf({ target, tree }: SignedTree) {
  const version = tree.size - 1;
  let last: Uint8Array = new Uint8Array(0);
  for await (const { entries } of tree.bundles(Math.floor(version / TILE_WIDTH)))
    last = entries.subarray(-ENTRY_BYTES);
  const snapshot = { ...decodeEntry(last)!, version, historyDigest: tree.root };
  return formatSignedSnapshot({ snapshot, audit: await tree.inclusion(version), checkpoint: target.note });
}
