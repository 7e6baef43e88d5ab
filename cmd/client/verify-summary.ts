// The result of qed verify, in brief and as JSON. A file chooses its own subject, so its scope and
// limits are stated even without --verbose.
import { hasPassed, type Brief } from '../../src/core/base/verdict.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { shellQuote } from '../../src/core/crypto/private-key.ts';
import { BY_INDEX } from '../../src/core/verify/index-reliance.ts';
import {
  COMPLETENESS_HINT,
  describeAuthentic,
  type SavedMatches,
} from '../../src/core/verify/queries/matches.ts';
import { type FileContent } from '../../src/core/verify/saved/file.ts';
import { type CaveatCode } from '../../src/core/verify/caveats.ts';
import { wrap } from '../cli/text-width.ts';
import { counted, visible } from './print-events.ts';
import { COMPLETE_EXPORT } from './print.ts';
import { type ComparedFile } from '../../src/client/compare-file.ts';
import { describeNotChecked } from '../../src/client/display/describe-caveat.ts';

/** The caveats that are true of every file, or that the headline already states. */
const USUAL_CAVEATS: readonly CaveatCode[] = [
  'witness-quorum',
  'freshness',
  'log-index',
  'holds-and-extensions',
];

export function briefOf({ content, verdict, concernsStoredHead }: ComparedFile): Required<Brief> {
  const subject = concernsStoredHead === true ? 'what you verified before' : 'the file';
  const compared = verdict.checks.findLast(({ name }) => name === 'comparison')?.status;
  const isRewritten = verdict.checks.some(({ name, status }) => name === 'comparison' && status === 'failed');
  if (isRewritten) return { headline: `the log contradicts ${subject}`, caveats: [] };
  if (verdict.checks.some(({ name, code }) => name === 'signature' && code === 'history-lost'))
    return { headline: 'signed by the old signing key, but since declared lost', caveats: [] };
  if (!hasPassed(verdict.status))
    return {
      headline:
        compared === 'incomplete'
          ? `it is not proven that the log extends ${subject}`
          : 'the file proves less than was asked',
      caveats:
        content.kind === 'matches'
          ? [`it names the query ${JSON.stringify(content.query)}, but matches may be missing`]
          : [],
    };
  const absent = (['erased', 'expired', 'not-stored'] as const).flatMap((status) => {
    const count = verdict.payloads?.[status] ?? 0;
    return count > 0 ? `${counted(count, 'payload')} ${status.replace('-', ' ')}` : [];
  });
  const tenants = verdict.checks
    .filter(({ name }) => name === 'tenant')
    .map(({ message }) => `tenant: ${message}`);
  const limits = describeNotChecked(verdict, USUAL_CAVEATS).map((phrase) => `not checked: ${phrase}`);
  const headline = `${headlineOf(content)}${compared ? '; the log extends the file' : ''}`;
  return { headline, caveats: [...absent, ...tenants, ...limits] };
}

function headlineOf(proven: FileContent): string {
  switch (proven.kind) {
    case 'membership':
      return proven.exists ? 'proof of membership' : `proof of absence, ${BY_INDEX}`;
    case 'tlog-proof':
      return 'proof of membership';
    case 'incremental':
      return 'proof of consistency';
    case 'snapshot':
      return 'signed snapshot';
    case 'label': {
      const { bounds, from, to, snapshot, eventCount } = proven;
      if (bounds.limit === 0) return `a count of events, ${BY_INDEX}`;
      const { since, until } = bounds.interval;
      const isWhole = from === 0 && to >= snapshot.version && (since ?? until) === undefined;
      return `${counted(eventCount, 'event')}${isWhole ? '' : ' in a part of the log'}, complete ${BY_INDEX}`;
    }
    case 'range':
      return `${counted(proven.eventCount, 'event')} from version ${proven.from} to ${proven.to}, complete`;
    case 'matches':
      return describeAuthentic(proven.eventCount);
    case 'erasure':
      return 'proof that these erasures are logged';
    case 'checkpoints':
      return counted(proven.count, 'signed checkpoint');
    case 'receipt':
    case 'evidence':
      return proven.kind;
  }
}

/** The command saves all events of the file's tenant, or else of the log. */
export function completenessAdvice({ events = [], eventCount }: SavedMatches): string {
  const [tenant, ...others] = new Set(events.map((event) => event.tenant));
  const scope = tenant === undefined || others.length > 0 ? '' : ` --tenant=${visible(shellQuote(tenant))}`;
  // An empty file does not name its tenant, and its recipient may not be meant to see the others.
  const caution =
    eventCount === 0 ? '\nThis saves every tenant that you can read, unless you add --tenant:' : '';
  return `${wrap(COMPLETENESS_HINT)}${caution}\n  qed search${scope} --save ${COMPLETE_EXPORT}`;
}

/** What a file proves, for --json. The members are named as in the SDK's results. */
export function contentJson(content: FileContent): object {
  switch (content.kind) {
    case 'membership':
      return {
        exists: content.exists,
        version: content.version,
        queryVersion: content.queryVersion,
        eventDigest: encodeHex(content.eventDigest),
        snapshotVersion: content.snapshot.version,
      };
    case 'tlog-proof':
      return { exists: true, version: content.version, eventDigest: encodeHex(content.eventDigest) };
    case 'incremental':
      return { start: content.start.version, end: content.snapshot.version };
    case 'snapshot': {
      const { version, historyDigest, hyperDigest } = content.snapshot;
      return { hyperDigest: encodeHex(hyperDigest), historyDigest: encodeHex(historyDigest), version };
    }
    case 'label': {
      const { query, tenant, period, rules, bounds, count, eventCount, from, to } = content;
      // A file with only a count is complete for no versions.
      const listed = bounds.limit > 0 && { eventCount, from, to };
      return { query, tenant: tenant?.name, period, rules, bounds, count, ...listed };
    }
    case 'checkpoints':
      return { count: content.count, size: content.size };
    case 'erasure':
      return { eventCount: content.eventCount, versionCount: content.versionCount, tenants: content.tenants };
    case 'matches':
      return { query: content.query, eventCount: content.eventCount };
    case 'receipt':
      return { from: content.from, to: content.to, writer: content.writer, time: content.time };
    case 'evidence':
      return { ...content.evidence, origin: content.origin };
    case 'range': {
      const { eventCount, from, to, snapshot } = content;
      return { eventCount, from, to, snapshotVersion: snapshot.version };
    }
  }
}
