// Tells the losses that still need an operator from those that one has accepted. The first make a
// cluster degraded. The others cannot be cured, so `qed status` only keeps naming them.
import { type StateReader } from '../../../state/state-machine.ts';
import { type Gaps } from '../../../storage/sealed/gaps.ts';
import { type VersionRange } from '../../../storage/sealed/object.ts';

export interface AcceptedLoss {
  readonly entries: Gaps;
  /** The segments that lack some payloads. */
  readonly payloads: readonly VersionRange[];
}

export interface Losses {
  /** The first missing payload whose loss nobody has accepted. */
  readonly firstMissing: number | undefined;
  /** The number of such payloads. */
  readonly unaccepted: number;
  readonly accepted: AcceptedLoss;
}

/** The missing payloads of a local segment, by whether their loss is accepted. */
export async function missingIn({ sealed }: StateReader, segment: VersionRange) {
  const given = new Set(sealed.acceptedMissing(segment.first));
  const { missing } = await sealed.absences(segment);
  const unaccepted = missing.filter((version) => !given.has(version));
  return { unaccepted, acceptedCount: missing.length - unaccepted.length };
}

/** The losses in the local segments. */
export async function lossesOf(state: StateReader): Promise<Losses> {
  const { sealed, payloads, entries } = state;
  const incomplete: VersionRange[] = [];
  const accepted = { entries: sealed.lost(), payloads: incomplete };
  let firstMissing: number | undefined;
  for (let from = 0, count = 0; ;) {
    const [version] = await payloads.missing(from, 1);
    if (version === undefined) return { firstMissing, unaccepted: count, accepted };
    const first = version - (version % sealed.segmentLength);
    from = first + sealed.segmentLength;
    const { unaccepted, acceptedCount } = await missingIn(state, { first, end: from });
    firstMissing ??= unaccepted[0];
    count += unaccepted.length;
    if (acceptedCount > 0) incomplete.push({ first, end: Math.min(from, entries.size) });
  }
}
