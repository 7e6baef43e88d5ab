// Selects the limits of a verdict that a short description of a search must not leave out.
import { type ClientVerdict } from '../../core/verify/checks.ts';
import { type CaveatCode } from '../../core/verify/caveats.ts';
import { describeNotChecked } from '../display/describe-caveat.ts';

/** The limits that the caller chose, or that the headline or a check already states. */
const STATED_ELSEWHERE: readonly CaveatCode[] = ['witness-quorum', 'freshness', 'log-index', 'tenant-key'];

/** The other limits in words, such as that no legal hold was checked for an expired payload. */
export function unstatedLimits(verdict: ClientVerdict): readonly string[] {
  return describeNotChecked(verdict, STATED_ELSEWHERE);
}
