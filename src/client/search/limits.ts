// Selects the limits of a verdict that a short description of a search must not leave out.
import { OPTIONAL_CHECKS, TENANT_KEY_NOT_CHECKED, type ClientVerdict } from '../../verify/checks.ts';
import { INDEX_NOT_CHECKED } from '../../verify/index-reliance.ts';

/** The limits that the caller chose, or that the headline or a check already states. */
const STATED_ELSEWHERE = [...Object.values(OPTIONAL_CHECKS), INDEX_NOT_CHECKED, TENANT_KEY_NOT_CHECKED];

/** The other limits, such as that no legal hold was checked for an expired payload. */
export function unstatedLimits({ notChecked }: ClientVerdict): readonly string[] {
  return notChecked.filter((limit) => !STATED_ELSEWHERE.includes(limit));
}
