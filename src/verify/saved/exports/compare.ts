// Compares two or more exports with each other, without the log. Neither the operator nor the
// holder of the files is trusted: docs/reference/spec.md, "Comparison of exports".
import { usage } from '../../../base/errors.ts';
import { decideVerdict, hasPassed, type CheckResult, type VerdictStatus } from '../../../base/verdict.ts';
import { equalBytes } from '../../../crypto/encoding.ts';
import { formatVkey } from '../../../crypto/vkey.ts';
import { keysOf, type TrustRoot } from '../../trust.ts';
import { type CaveatCode } from '../../caveats.ts';
import { OUTCOMES } from './compare-pair.ts';
import { countOutcome, listDifferences, type Difference } from './differences.ts';
import { BY_GRAVITY, findOutcomes, type ComparedPair } from './outcomes.ts';
import {
  readExports,
  type ExportContent,
  type ExportContext,
  type ExportSource,
  type ReadExport,
  type RejectedFile,
} from './read-export.ts';

/** What no comparison of exports checks. */
export const COMPARISON_CAVEATS: readonly CaveatCode[] = [
  'events-outside-files',
  'current-log',
  'export-times',
  'erasure-justification',
  'holds-and-extensions',
];

/** Maximum number of files. All are open at once, and every pair is compared. */
export const FILES_MAX = 200;

export interface ComparedExport {
  readonly name: string;
  readonly vkey: string;
  /** False if the key is not a given one, but only named in the file. */
  readonly isConfirmed: boolean;
  /** False if the file was read under a trust file that says more than this key. */
  readonly isKeyEnough: boolean;
  /** What the file states. The time of its snapshot is the file's signed time. */
  readonly content: ExportContent;
  /** The checks of the file by itself. */
  readonly checks: readonly CheckResult[];
}

/** The result is plain data, which a worker can send. */
export interface ExportComparison {
  /** `failed` if the files are proof, or if one of them does not verify. */
  readonly status: VerdictStatus;
  /** True if a given, unrevoked key has signed two files that contradict each other. */
  readonly isProof: boolean;
  /** The files that were compared, oldest first. Other members refer to them by index. */
  readonly files: readonly ComparedExport[];
  readonly rejected: readonly RejectedFile[];
  /**
   * True if the file that was given last is not the newest. If it was also exported last, the log
   * was rolled back, which no file can show.
   */
  readonly isReordered: boolean;
  readonly pairs: readonly ComparedPair[];
  /** The number of distinct events of the older files that are unchanged in the newest. */
  readonly unchanged: number;
  readonly differences: readonly Difference[];
}

export async function compareSources(
  sources: readonly ExportSource[],
  context: ExportContext,
): Promise<ExportComparison> {
  if (sources.length < 2 || sources.length > FILES_MAX)
    throw usage(`a comparison takes 2 to ${FILES_MAX} files, not ${sources.length}`);
  const { files: given, rejected } = await readExports(sources, context);
  const files = oldestFirst(given, context.trusts);
  const { outcomes, pairs } = findOutcomes(files);
  const found = BY_GRAVITY.filter((outcome) => countOutcome(outcomes, outcome) > 0);
  const { status } = decideVerdict<CheckResult>(
    // Without an event to compare, this check has no result.
    ['events'],
    [
      ...rejected.map(({ check }) => check),
      ...files.flatMap((file) => (file === files.at(-1) ? file.checks : olderChecks(file))),
      ...pairs.map((pair) => ({ name: 'pair', status: statusOf(pair), message: '' })),
      ...found
        .filter((one) => one !== 'added')
        .map((one) => ({ name: 'events', status: OUTCOMES[one], message: one })),
    ],
  );
  const isReordered = files.length > 0 && !equalBytes(files.at(-1)!.head.root, given.at(-1)!.head.root);
  // Shifted and later events would bury the one that is missing. If none is, they are the answer.
  const isExplained = found.some((one) =>
    ['removed', 'replaced', 'missing', 'inserted', 'extra'].includes(one),
  );
  const differences = await listDifferences(files.length > 1 ? outcomes : [], (kind) => {
    if (kind === 'added')
      return isReordered || (!isExplained && pairs.some((pair) => !hasPassed(statusOf(pair))));
    return kind !== 'rewritten' || !isExplained;
  });
  return {
    status,
    isProof: pairs.some((pair) => statusOf(pair) === 'failed'),
    files: files.map(({ source, head, isConfirmed, context: { trust }, content, checks }) => ({
      name: source.name,
      vkey: formatVkey(head.key),
      isConfirmed,
      isKeyEnough: keysOf(trust).length === 1 && !trust.policy,
      content,
      checks,
    })),
    rejected,
    isReordered,
    pairs,
    unchanged: countOutcome(outcomes, 'unchanged'),
    differences,
  };
}

function statusOf({ isContradictory, sharedKey, hasOtherTenant, hasShrunk }: ComparedPair): VerdictStatus {
  if (isContradictory && sharedKey !== undefined) return 'failed';
  return isContradictory || hasOtherTenant || hasShrunk ? 'incomplete' : 'verified';
}

/**
 * The checks that count for a file other than the newest. A revocation or a declared loss does not:
 * either the newest file proves an event again, or that event is a difference.
 */
function olderChecks({ checks }: ReadExport): readonly CheckResult[] {
  const isDisowned = checks.some(({ code }) => code === 'key-revoked' || code === 'history-lost');
  return isDisowned ? checks.filter(({ name }) => name !== 'signature' && name !== 'quorum') : checks;
}

/**
 * Sorts by signed time. If one trust file lists all keys, their order comes first, because a
 * recovery sets the log's time back. Files of one snapshot keep their given order.
 */
function oldestFirst(files: readonly ReadExport[], trusts: readonly TrustRoot[]): readonly ReadExport[] {
  const newestKeyFirst = trusts
    .map((trust) => keysOf(trust).map(formatVkey))
    .find((vkeys) => files.every(({ head }) => vkeys.includes(formatVkey(head.key))));
  const keyAge = ({ head }: ReadExport) => newestKeyFirst?.indexOf(formatVkey(head.key)) ?? 0;
  return files.toSorted(
    (a, b) =>
      keyAge(b) - keyAge(a) || a.content.snapshot.time - b.content.snapshot.time || a.head.size - b.head.size,
  );
}
