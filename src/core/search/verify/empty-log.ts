// An empty log has signed nothing, so its search has an empty result that nothing proves.
import { conclude, requireComplete, type Check } from '../../verify/checks.ts';
import { type VerifierSession } from '../../verify/live/session.ts';

export const EMPTY_LOG = 'the node reports that the log is empty';

export const EMPTY_LOG_CHECKS: readonly Check[] = [
  { name: 'signature', status: 'partial', code: 'log-empty', message: 'an empty log has no signed snapshot' },
  { name: 'search', status: 'partial', code: 'log-empty', message: EMPTY_LOG },
];

/** Throws if the caller requires a quorum or a maximum age, which only a snapshot can have. */
export function acceptEmptyLog(session: VerifierSession): void {
  const { checks } = conclude(session, ['search'], EMPTY_LOG_CHECKS).verdict;
  requireComplete(session, checks, 'The node reports that the log is empty. Add an event first.');
}
