// A gap is a run of full bundles whose entries are lost for good, with their headers and payloads.
//
// The history tree still has the root of each bundle, so everything around a gap stays provable.
// Only `qed archive repair --accept-data-loss` creates one, and only a repair from a backup fills
// it. The entries object keeps the place of a lost bundle, and whatever vouches for that object
// lists the gap: the signed manifest for an archive, and the database for a local file. Readers go
// by that list. To them, a placeholder that is not listed is damage like any other.
import { TILE_WIDTH } from '../../../core/trees/history/position.ts';
import { split } from '../segments/layout.ts';
import { type Codec } from './codec.ts';
import { DamageError } from './damage.ts';
import { entriesFooter } from './entries-object.ts';
import { decodeBlock, type EncodedObject, type VersionRange } from './object.ts';

/** Ascending, and neither overlapping nor adjacent. */
export type Gaps = readonly VersionRange[];

/** A read that needs lost entries. Unlike other damage, it awaits no repair. */
export class GapError extends DamageError {
  override readonly hint =
    'The loss was accepted. Only qed archive repair --from BACKUP can bring the lost events back.';

  constructor(gap: VersionRange) {
    super({ name: 'a gap', kind: 'entries', ...gap }, 'they are lost');
    this.message = describeGaps([gap]);
  }
}

/** The one wording of all reports. */
export function describeGaps(gaps: Gaps): string {
  return `versions ${gaps.map(({ first, end }) => `${first} to ${end - 1}`).join(', ')} are lost`;
}

export function gapAt(gaps: Gaps, version: number): VersionRange | undefined {
  return gaps.find(({ first, end }) => first <= version && version < end);
}

export function checkNotLost(gaps: Gaps, version: number): void {
  const gap = gapAt(gaps, version);
  if (gap) throw new GapError(gap);
}

/** The result of a read, or undefined if it meets a gap. */
export async function unlessLost<Value>(read: () => Value | Promise<Value>): Promise<Value | undefined> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof GapError) return undefined;
    throw error;
  }
}

export function countLost(gaps: Gaps): number {
  return gaps.reduce((sum, { first, end }) => sum + end - first, 0);
}

export function mergeGaps(ranges: readonly VersionRange[]): Gaps {
  const gaps: VersionRange[] = [];
  for (const { first, end } of ranges.toSorted((a, b) => a.first - b.first)) {
    const last = gaps.at(-1);
    if (last && first <= last.end) gaps[gaps.length - 1] = { ...last, end: Math.max(last.end, end) };
    else gaps.push({ first, end });
  }
  return gaps;
}

export function gapsWithin(gaps: Gaps, range: VersionRange): Gaps {
  return gaps
    .map(({ first, end }) => ({ first: Math.max(first, range.first), end: Math.min(end, range.end) }))
    .filter(({ first, end }) => first < end);
}

/** The parts of the range that are outside the gaps. */
export function aroundGaps(gaps: Gaps, range: VersionRange): VersionRange[] {
  return uncovered(range, gapsWithin(gaps, range));
}

/** The parts of a range that none of these ascending ranges covers. */
export function uncovered(range: VersionRange, covers: readonly VersionRange[]): VersionRange[] {
  return [range.first, ...covers.map(({ end }) => end)]
    .map((first, i) => ({ first, end: covers[i]?.first ?? range.end }))
    .filter(({ first, end }) => first < end);
}

/** The whole range in order, in parts that are each either lost or not. */
export function splitAtGaps(gaps: Gaps, range: VersionRange): VersionRange[] {
  return [...gapsWithin(gaps, range), ...aroundGaps(gaps, range)].sort((a, b) => a.first - b.first);
}

/** The placeholders (`lostBundle`) of an object. Its hash must be verified: decay has zeros too. */
export function gapsOf(codec: Codec, { descriptor, bytes }: EncodedObject): Gaps {
  if (descriptor.kind !== 'entries') return [];
  const name = `the entries from version ${descriptor.first}`;
  const footer = entriesFooter(codec, { name, descriptor });
  const index = decodeBlock(footer, bytes.subarray(footer.offset));
  const bundles = Array.from(split(descriptor.first, descriptor.end, TILE_WIDTH), ([at]) => index.bundle(at));
  return mergeGaps(
    bundles.filter(({ offset, length }) =>
      bytes.subarray(offset, offset + length).every((byte) => byte === 0),
    ),
  );
}

/** Throws `DamageError` for a placeholder that is not listed. */
export function checkGaps(codec: Codec, name: string, object: EncodedObject, listed: Gaps): void {
  const [unlisted] = gapsOf(codec, object).flatMap((gap) => aroundGaps(listed, gap));
  if (unlisted) throw new DamageError({ name, kind: 'entries', ...unlisted }, 'it has only a placeholder');
}
