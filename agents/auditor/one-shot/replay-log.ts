// Runs the pass of `qed audit` and reports its outcome as checks.
import { openNewestTree } from '../../../src/server/archive/newest-tree.ts';
import { type PrivateReaders } from '../../../src/server/archive/private-reader.ts';
import { checkErased, eventsIn, type PrivateSource } from '../../../src/server/archive/private-source.ts';
import { payloadsCheck, type PayloadCounts } from '../../../src/server/replay/payload-rules.ts';
import { type SignedHead } from '../../../src/server/replay/log-source.ts';
import {
  describeViolation,
  implicatesLog,
  type Rule,
  type Violation,
} from '../../../src/server/replay/public-rules.ts';
import { type Progress } from '../../../src/server/replay/replay.ts';
import { type Tree } from '../../../src/server/replay/tile-reader.ts';
import { verifyTiles } from '../../../src/server/replay/verify-tiles.ts';
import { type Files } from '../../../src/server/storage/archive-files.ts';
import { type AuditScope, type Replayer } from '../pass.ts';
import { readChanges, type Changes } from './changes.ts';
import { type CheckName, errorCheck, type Check } from './check-result.ts';
import { type CompareOptions } from './external-checkpoints.ts';
import { addSegment, saveTally, type Tally } from './tally.ts';

export interface ReplayResult {
  readonly checks: readonly Check[];
  readonly changes?: Changes | undefined;
  readonly tally: Tally;
  /** True if the replay reached the checkpoint. */
  readonly isValid: boolean;
  readonly lastTime?: number | undefined;
}

export interface ReplayLogOptions extends AuditScope, CompareOptions {
  readonly files: Files;
  readonly isArchive?: boolean | undefined;
  readonly readers: PrivateReaders;
  /** True once `readers` have met a damaged object. */
  readonly isDamaged: () => boolean;
  /** The findings so far. The replay continues at `tally.next`, and adds to them. */
  readonly tally: Tally;
  readonly onProgress: (events: number, of: number) => Promise<void>;
  /** Moves the audit to a checkpoint that extends all these trees. Undefined if there is none. */
  readonly extend: (trees: readonly Tree[]) => Promise<CompareOptions | undefined>;
}

/** Bounds the audit of a log that keeps erasing payloads. */
const EXTENSIONS_MAX = 5;

export async function replayLog(replayer: Replayer, options: ReplayLogOptions): Promise<ReplayResult> {
  const { files, hash, readers, tally, publicOnly } = options;
  const { replica } = replayer;
  let { tree, target } = options;
  const { payloads, changeIndex } = tally;
  // A later erasure counts only once it is audited: it could break a rule, or be on a private fork.
  const unaudited: Tree[] = [];

  async function newestTree(version: number): Promise<Tree> {
    const newest = await openNewestTree({ files, hash, log: target.key }, tree, version);
    if (newest !== tree) unaudited.push(newest);
    return newest;
  }

  async function onProgress(progress: Progress): Promise<void> {
    addSegment(tally, progress);
    // The next audit must read again whatever was withheld or damaged.
    const isClean = !payloads?.withheld && !options.isDamaged();
    if (isClean) await saveTally(replica, tally, [tree, ...unaudited]);
    await options.onProgress(tally.next, tree.size);
  }

  for (let extensions = 0; ; extensions++) {
    const invalid = await replayer.run({
      head: target,
      // The audit of a copy also covers the files that a replay does not need.
      tree: { ...tree, bundles: (from, to) => verifyTiles(tree, from, to) },
      rejectsExtraItems: true,
      recheckFrom: tally.next,
      counts: payloads,
      readers,
      newestTree,
      onProgress,
    });
    if (invalid) return { checks: [violationCheck(invalid, target)], isValid: false, tally };
    const later = unaudited.length > 0 && extensions < EXTENSIONS_MAX && (await options.extend(unaudited));
    if (!later) break;
    unaudited.length = 0;
    ({ tree, target } = later);
  }

  const source = { ...readers, hash, tree };
  const checks = [verified('entries', 'The signed root matches every entry.'), verified('map', MAP_VERIFIED)];
  const changes = publicOnly ? undefined : await readChanges(source, changeIndex);
  if (!publicOnly) checks.push(verified('headers', HEADERS_VERIFIED));
  // There is no list of changes, but a recovery may have lost events.
  else
    for (const version of changeIndex.versions.recovery ?? [])
      checks.push(verified('recovery', `The log was recovered at version ${version}.`));
  if (unaudited.length > 0) checks.push({ name: 'payloads', status: 'incomplete', message: ERASED_LATER });
  if (payloads) checks.push(await checkPayloads(source, tally, payloads, options.isArchive));
  const withheld = replayer.withheld();
  if (payloads && withheld) checks.push(errorCheck('payloads', withheld));
  return { checks, changes, tally, isValid: true, lastTime: replica.last?.time };
}

const MAP_VERIFIED = 'The map behind membership proofs matches the entries after every batch.';
const HEADERS_VERIFIED =
  'Every label chain is complete, and all expiry times and erasures follow the logged policies.';
const ERASED_LATER = 'A tombstone names an erasure after the audited checkpoint: repeat the audit.';

function verified(name: CheckName, message: string): Check {
  return { name, status: 'verified', message };
}

/**
 * An archive returns an erased payload only if its manifest claims the purge. A URL may lead to a
 * node that lags, so a payload that it still serves makes the result only incomplete.
 */
async function checkPayloads(
  source: PrivateSource,
  { erasures, startSize }: Tally,
  counts: PayloadCounts,
  isArchive = false,
): Promise<Check> {
  try {
    for (const version of erasures)
      await checkErased(source, (await eventsIn(source, version, version + 1))[0]!);
    const check = payloadsCheck(counts);
    if (erasures.every((version) => version < startSize)) return check;
    return { ...check, message: `${check.message} Payloads erased during the audit may count as present.` };
  } catch (error) {
    const check = errorCheck('payloads', error);
    return isArchive ? check : { ...check, status: 'incomplete' };
  }
}

const CHECK_OF_RULE: Readonly<Record<Rule, CheckName>> = {
  'history-root': 'entries',
  time: 'map',
  order: 'map',
  'batch-shape': 'map',
  'hyper-digest': 'map',
  header: 'headers',
  link: 'headers',
  'index-digest': 'headers',
  'system-event': 'headers',
  'derived-labels': 'headers',
  'erasure-time': 'headers',
  'unknown-kind': 'headers',
  'unlogged-erasure': 'payloads',
  withheld: 'payloads',
};

function violationCheck(violation: Violation, head: SignedHead): Check {
  const { rule, error, evidence } = violation;
  const name = CHECK_OF_RULE[rule];
  if (!implicatesLog(violation)) return errorCheck(name, error);
  const message = `The log signed an invalid batch: ${describeViolation(violation, head)}`;
  return { name, status: 'failed', code: error.code, message, evidence };
}
