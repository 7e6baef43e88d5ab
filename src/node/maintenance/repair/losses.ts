// Tells the losses that still need an operator from those that one has accepted. The first make a
// cluster degraded. The others cannot be cured, so `qed status` only keeps naming them.
import { type StateMachine } from '../../../state/state-machine.ts';
import { type Gaps } from '../../../storage/sealed/gaps.ts';
import { type VersionRange } from '../../../storage/sealed/object.ts';

export interface AcceptedLoss {
  readonly entries: Gaps;
  /** Each of these segments lacks some payloads. */
  readonly payloads: readonly VersionRange[];
}

export interface Losses {
  /** The first missing payload whose loss nobody has accepted. */
  readonly firstMissing: number | undefined;
  readonly accepted: AcceptedLoss;
}

/** Of the local segments. */
export async function lossesOf({ sealed, payloads, entries }: StateMachine): Promise<Losses> {
  const incomplete: VersionRange[] = [];
  const accepted = { entries: sealed.lost(), payloads: incomplete };
  for (let from = 0; ;) {
    const [version] = await payloads.missing(from, 1);
    if (version === undefined) return { firstMissing: undefined, accepted };
    const first = version - (version % sealed.segmentLength);
    from = first + sealed.segmentLength;
    const given = new Set(sealed.acceptedMissing(first));
    const { missing } = await sealed.absences({ first, end: from });
    const firstMissing = missing.find((one) => !given.has(one));
    if (firstMissing !== undefined) return { firstMissing, accepted };
    incomplete.push({ first, end: Math.min(from, entries.size) });
  }
}
