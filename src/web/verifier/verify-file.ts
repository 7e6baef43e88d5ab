// Describes a verified proof, export or evidence file.
import { describeSelection, describeTenants } from '../../core/verify/queries/erasure.ts';
import { hasPassed } from '../../core/base/verdict.ts';
import { verifyFile, type FileRequest } from '../../client/verify-file.ts';
import { type ClientVerdict } from '../../core/verify/checks.ts';
import { pastOf } from '../../core/verify/head.ts';
import { indexNotes } from '../../core/verify/index-reliance.ts';
import { type LoggedEvent } from '../../core/verify/logged-event.ts';
import { COMPLETENESS_HINT, describeAuthentic } from '../../core/verify/queries/matches.ts';
import { type CheckedFile } from '../../core/verify/saved/file.ts';
import { type ProofFile } from '../../core/verify/saved/format.ts';
import { type TrustRoot } from '../../core/verify/trust.ts';
import { sentence, formatCount, formatNumber, qualifyTitle, VERDICT_LABELS } from '../shared/format.ts';
import { formatInstant, describeLogged } from '../shared/time.ts';
import { headlineOf, scopeOf, type Fact } from './scope.ts';

interface Summary {
  readonly title: string;
  readonly detail: string;
  /** Replaces `detail` for a first reading, beside the file's scope. */
  readonly plainDetail?: string;
}

export interface FileReport extends Summary {
  /** `bad` for evidence against the log, and otherwise the tone of the verdict. */
  readonly tone: 'good' | 'partial' | 'warn' | 'bad';
  readonly verdict: ClientVerdict;
  /** The query that the file covers, if it has one. */
  readonly scope: readonly Fact[];
  /**
   * The file's events. Empty unless they are verified, and undefined if they are too large to keep.
   */
  readonly events: readonly LoggedEvent[] | undefined;
}

export async function verifySavedFile(
  file: ProofFile,
  trust: TrustRoot,
  now: number,
  request: FileRequest = {},
): Promise<FileReport> {
  const checked = await verifyFile(file, { ...request, now, allowIncomplete: true }, trust);
  return describeFile(checked, trust, request);
}

export function describeFile(checked: CheckedFile, trust: TrustRoot, request: FileRequest): FileReport {
  const { content, verified, verdict, heads } = checked;
  const scope = scopeOf(content, request);
  const events = hasPassed(verdict.status) && 'eventCount' in content ? content.events : [];
  if (content.kind === 'evidence')
    return { ...summarize(checked, trust, request), tone: 'bad', verdict, scope, events };
  if (hasPassed(verdict.status)) {
    const summary = summarize(checked, trust, request);
    const gone = 'payloads' in content ? content.payloads.erased + content.payloads.expired : 0;
    const title = gone ? `${summary.title}; ${formatCount(gone, 'event')} erased or expired` : summary.title;
    const detail = [summary.detail, ...indexNotes(verdict).map(sentence)].join(' ');
    return { ...summary, title, detail, tone: verified ? 'good' : 'partial', verdict, scope, events };
  }
  const failure = verdict.checks.find(({ status }) => status === 'failed');
  if (failure)
    return {
      title: 'Verification failed',
      detail: sentence(failure.message),
      tone: 'bad',
      scope,
      verdict,
      events,
    };
  const lost = verdict.checks.find(({ code }) => code === 'history-lost');
  if (lost) {
    const title = 'The old signing key signed this file, but the log has since declared events lost';
    const isRevoked = heads.some((head) => pastOf(trust, head)?.isRevoked);
    const thief = isRevoked ? 'That key was also revoked, so a thief may have used it. ' : '';
    const plainDetail = `${thief}Keep this file, and add a newer export to see which events are gone.`;
    return { title, detail: sentence(lost.message), plainDetail, tone: 'warn', scope, verdict, events };
  }
  const detail = verdict.checks.some(({ code }) => code === 'payload-withheld')
    ? 'The file lacks the content of events that are neither erased nor expired.'
    : 'Some checks below could not be completed.';
  return { title: 'The file proves less than was asked', detail, tone: 'warn', scope, verdict, events };
}

/** The verdict's word, then the title. Evidence gets no such word: it is no verdict on the log. */
export function headingOf({ title, tone, verdict }: Pick<FileReport, 'title' | 'tone' | 'verdict'>): string {
  if (tone === 'good') return `${VERDICT_LABELS.verified}: ${title}`;
  return tone === 'bad' ? title : qualifyTitle(verdict.status, title);
}

export const TOO_LARGE =
  'The events are verified, but too large to list. Save a narrower search to see them.';

const BY_INDEX_MEANS =
  "The events are authentic, and the log's signed index lists no others. Only an audit of the log checks that index.";

function summarize(
  { content: proven, verified }: CheckedFile,
  { log }: TrustRoot,
  request: FileRequest,
): Summary {
  switch (proven.kind) {
    case 'evidence': {
      const { conclusive, statement } = proven.evidence;
      return {
        title: conclusive ? 'This log has contradicted itself' : 'The evidence is serious but not conclusive',
        detail: conclusive
          ? `${sentence(statement)} This can be verified with only the public key of the log.`
          : `${sentence(statement)} The log signatures are valid; the rest of the file cannot be verified.`,
      };
    }
    case 'range':
      return {
        title: headlineOf(proven, request, verified),
        detail: `The file contains every entry of ${log.name} from version ${formatNumber(proven.from)} to ${formatNumber(proven.to)}.`,
      };
    case 'tlog-proof':
      return {
        title: describeLogged(proven.version, proven.time),
        detail: `Signed by a key of ${log.name}.`,
      };
    case 'membership': {
      const { exists, version, time, queryVersion, snapshot } = proven;
      const later = version === null ? '' : ` It was logged later, at version ${formatNumber(version)}.`;
      const absence = version === null ? 'This event is not in the log' : 'This event was not in the log yet';
      return {
        title: exists ? describeLogged(version!, time!) : absence,
        detail: exists
          ? `The proof covers the log up to version ${formatNumber(snapshot.version)}, logged at ${formatInstant(snapshot.time)}.`
          : `The proof covers one tenant, up to version ${formatNumber(queryVersion)}.${later}`,
      };
    }
    case 'receipt':
      return {
        title: `A receipt for ${formatCount(proven.to - proven.from + 1, 'event')}`,
        detail: `Logged from version ${formatNumber(proven.from)} to ${formatNumber(proven.to)} at ${formatInstant(proven.time)}.`,
      };
    case 'incremental':
      return {
        title: 'The snapshots are consistent',
        detail: `Its state at version ${formatNumber(proven.snapshot.version)} contains all of its state at version ${formatNumber(proven.start.version)}, unchanged.`,
      };
    case 'snapshot':
      return {
        title: `A signed snapshot of ${formatCount(proven.snapshot.version + 1, 'entry', 'entries')}`,
        detail: `The log signed it; its newest entry was logged at ${formatInstant(proven.snapshot.time)}.`,
      };
    case 'checkpoints':
      return {
        title: `The log extends ${formatCount(proven.count, 'checkpoint')}`,
        detail: 'The file proves no event.',
      };
    case 'erasure':
      return {
        title: `${formatCount(proven.eventCount, 'logged erasure')} of ${formatCount(proven.versionCount, 'version')}`,
        detail: `${proven.tenants ? `Tenants: ${describeTenants(proven.tenants)}. ` : ''}Selected: ${describeSelection(proven)}. The file does not prove what these versions contained, or that no copy remains.`,
      };
    case 'matches':
      return {
        title: describeAuthentic(proven.eventCount),
        detail: `Events could have been removed from this file unnoticed. ${COMPLETENESS_HINT}`,
      };
    case 'label':
      if (proven.bounds.limit === 0)
        return { title: 'A count, without its events', detail: sentence(proven.statement.message) };
      return {
        title: headlineOf(proven, request, verified),
        plainDetail: `${verified ? BY_INDEX_MEANS : 'The file covers this query and no other.'} To see whether events were removed since, add a newer export.`,
        detail:
          sentence(`The file covers this query and no other: ${proven.statement.message}`) +
          (proven.rules.length > 0
            ? ' Matching events without these labels, such as those logged before the rules, are not covered.'
            : ''),
      };
  }
}
