// The verdict on a copy of a log: an archive or a restored data directory.
import { decideVerdict, type CheckResult } from '../../core/base/verdict.ts';
import { payloadsCheck, type PayloadCounts } from '../replay/payload-rules.ts';
import { countLost, describeGaps, gapsWithin, type Gaps } from '../storage/sealed/gaps.ts';
import { listCaveats, type Caveat, type ScopedVerdict } from '../../core/verify/caveats.ts';

type CopyScope = 'headers' | 'payloads';

export interface CopyResult {
  /** The first version that this run verified. */
  readonly from: number;
  readonly size: number;
  /** Exceeds `size` if the source has traces of later entries. */
  readonly knownSize?: number | undefined;
  readonly lost: Gaps;
  /** The payload counts of the events outside the gaps. */
  readonly payloads: PayloadCounts;
  /** What could not be compared with the stored head. */
  readonly uncompared?: readonly Caveat[] | undefined;
  /** The log was replayed, as by a restore. */
  readonly isReplayed?: boolean | undefined;
}

export const LOST_MANIFEST_HINT =
  'If the manifest is lost, run qed archive repair on a node, put back an old version of the manifest, or pass a saved checkpoint to qed recover --from as --head.';

/** Nothing shows which of the lost events had a payload, so each counts as withheld. */
export function withLost(counts: PayloadCounts, lost: Gaps): PayloadCounts {
  return { ...counts, withheld: counts.withheld + countLost(lost) };
}

/** `1044 of 1300 events`, or `1300 events`. */
export function describeEvents({ size, lost }: Pick<CopyResult, 'size' | 'lost'>): string {
  return `${lost.length > 0 ? `${size - countLost(lost)} of ` : ''}${size} events`;
}

export function gapCheck(lost: Gaps): CheckResult<'gaps'>[] {
  const message = `The log has accepted that ${describeGaps(lost)}.`;
  return lost.length > 0 ? [{ name: 'gaps', status: 'incomplete', code: 'block-damaged', message }] : [];
}

export function copyVerdict(
  { from, size, knownSize = size, lost, payloads, isReplayed, uncompared = [] }: CopyResult,
  scope: CopyScope,
  additional: readonly CheckResult[] = [],
): ScopedVerdict {
  const verified = size - from - countLost(gapsWithin(lost, { first: from, end: size }));
  const message = `${verified} entries and headers match the signed checkpoint of size ${size}.`;
  const verdict = decideVerdict<CheckResult>(scope === 'payloads' ? ['entries', 'payloads'] : ['entries'], [
    knownSize > size
      ? {
          name: 'entries',
          status: 'incomplete',
          code: 'block-damaged',
          message: `${message} ${knownSize - size} more lack a checkpoint or an intact object. ${LOST_MANIFEST_HINT}`,
        }
      : { name: 'entries', status: 'verified', message },
    ...gapCheck(lost),
    ...(scope === 'payloads' ? [payloadsCheck(withLost(payloads, lost))] : []),
    ...additional,
  ]);
  const caveats = [...uncompared];
  if (lost.length > 0) caveats.push('lost-state');
  if (from > 0) caveats.push({ code: 'earlier-entries', count: from, skippedBy: 'copy' });
  if (scope === 'headers') caveats.push({ code: 'payloads', skippedBy: 'copy' });
  if (!isReplayed) caveats.push('replay');
  caveats.push({ code: 'later-entries', from: size });
  return { ...verdict, ...listCaveats(caveats) };
}
