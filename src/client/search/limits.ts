// Selects the limits of a verdict that a short description of a search must not leave out.
import { type ClientVerdict } from '../../core/verify/checks.ts';
import { caveatsOf, type Caveat, type CaveatCode } from '../../core/verify/caveats.ts';
import { describeCaveat } from '../display/describe-caveat.ts';

/** The limits that the caller chose, or that the headline or a check already states. */
const STATED_ELSEWHERE: readonly CaveatCode[] = ['witness-quorum', 'freshness', 'log-index', 'tenant-key'];

/** The other limits, such as that no legal hold was checked for an expired payload. */
export function unstatedCaveats(verdict: ClientVerdict): readonly Caveat[] {
  return caveatsOf({
    ...verdict,
    notChecked: verdict.notChecked.filter((code) => !STATED_ELSEWHERE.includes(code)),
  });
}

/** The same limits in words. */
export const unstatedLimits = (verdict: ClientVerdict): readonly string[] =>
  unstatedCaveats(verdict).map(describeCaveat);
