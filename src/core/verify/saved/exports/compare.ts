// Compares two or more exports with each other, without the log. Neither the operator nor the
// holder of the files is trusted: docs/reference/spec.md, "Comparison of exports".
//
// The caller says which file is the newest. Signed times and trust files cannot, because the
// operator writes both. The caller's order words the result, and never makes or removes proof.
import { usage } from '../../../base/errors.ts';
import { decideVerdict, type CheckResult, type VerdictStatus } from '../../../base/verdict.ts';
import { formatVkey } from '../../../crypto/vkey.ts';
import { keysOf } from '../../trust.ts';
import { type CaveatCode } from '../../caveats.ts';
import { haveOneKey, OUTCOMES, RELATIONS } from './compare-pair.ts';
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

export interface ExportComparison {
  /** `failed` if the files are proof, or if one of them does not verify. */
  readonly status: VerdictStatus;
  /** True if a given, unrevoked key has signed two files that contradict each other. */
  readonly isProof: boolean;
  /** The names of all files, as given. The caller states that the last is the newest. */
  readonly order: readonly string[];
  /** The files that were compared, in that order. Other members refer to them by index. */
  readonly files: readonly ComparedExport[];
  readonly rejected: readonly RejectedFile[];
  /**
   * The earlier files that show a later state of the log than the newest does. Either the order is
   * wrong or the log was set back, and no file can show which.
   */
  readonly ahead: readonly number[];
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
  const { files, rejected } = await readExports(sources, context);
  const ahead = [...files.keys()].filter((at) => isAhead(files[at]!, files.at(-1)!));
  const { outcomes, pairs } = findOutcomes(files);
  const found = BY_GRAVITY.filter((outcome) => countOutcome(outcomes, outcome) > 0);
  const { status } = decideVerdict<CheckResult>(
    // Without an event to compare, this check has no result.
    ['events'],
    [
      ...rejected.map(({ check }) => check),
      ...files.flatMap((file) => (file === files.at(-1) ? file.checks : olderChecks(file))),
      ...pairs.map(({ relation }) => ({ name: 'pair', status: RELATIONS[relation], message: relation })),
      { name: 'order', status: ahead.length > 0 ? 'incomplete' : 'verified', message: '' },
      ...found
        .filter((one) => one !== 'added')
        .map((one) => ({ name: 'events', status: OUTCOMES[one], message: one })),
    ],
  );
  // Shifted and later events would bury the one that is missing. If none is, they are the answer.
  const isAnyGone = found.some((one) => ['removed', 'replaced', 'missing'].includes(one));
  const inserted = countOutcome(outcomes, 'inserted') + countOutcome(outcomes, 'extra');
  const isExplained = isAnyGone || inserted > 0;
  const differences = await listDifferences(files.length > 1 ? outcomes : [], (kind) => {
    // If the signed times are right and the order is not, the later events are the removed ones.
    if (kind === 'added')
      return ahead.length > 0 || (!isExplained && pairs.some(({ relation }) => relation !== 'compatible'));
    if (kind !== 'rewritten' || !isExplained) return true;
    // An event that was removed and logged again later makes those in between look inserted.
    return !isAnyGone && countOutcome(outcomes, kind) <= inserted;
  });
  return {
    status,
    isProof: pairs.some(({ relation }) => relation === 'proof'),
    order: sources.map(({ name }) => name),
    files: files.map(({ source, head, isConfirmed, context: { trust }, content, checks }) => ({
      name: source.name,
      vkey: formatVkey(head.key),
      isConfirmed,
      isKeyEnough: keysOf(trust).length === 1 && !trust.policy,
      content,
      checks,
    })),
    rejected,
    ahead,
    pairs,
    unchanged: countOutcome(outcomes, 'unchanged'),
    differences,
  };
}

/** Sizes count only under one key: after a recovery, an honest log can be shorter. */
function isAhead(file: ReadExport, newest: ReadExport): boolean {
  if (file.content.snapshot.time > newest.content.snapshot.time) return true;
  return haveOneKey(file, newest) && file.head.size > newest.head.size;
}

/**
 * The checks that count for a file other than the newest. A revocation or a declared loss does not:
 * either the newest file proves an event again, or that event is a difference.
 */
function olderChecks({ checks }: ReadExport): readonly CheckResult[] {
  const isDisowned = checks.some(({ code }) => code === 'key-revoked' || code === 'history-lost');
  return isDisowned ? checks.filter(({ name }) => name !== 'signature' && name !== 'quorum') : checks;
}
