// Verifies a saved proof, label proof, evidence file or export offline against the trusted key.
import { EVIDENCE_BYTES_MAX, EVIDENCE_FORMAT } from '../../verify/evidence/evidence.ts';
import { verifyEvidence } from '../../verify/evidence/verify.ts';
import { type Trust } from '../../protocol/proofs/verify.ts';
import { declaredVkey } from '../../client/saved-proof.ts';
import { evidenceVerdict, type ClientVerdict } from '../../verify/checks.ts';
import { type LoggedEvent } from '../../verify/logged-event.ts';
import { PROOF_FORMAT } from '../../client/saved-fields.ts';
import { TLOG_PROOF_MARK } from '../../verify/saved/tlog-proof.ts';
import { verifyFile, type FileContent, type FileRequest, type ProofFile } from '../../client/verify-file.ts';
import { decodeJson } from '../../crypto/encoding.ts';
import { QedError } from '../../base/errors.ts';
import { formatCount, describeMembership, formatNumber, INCOMPLETE } from '../console/format.ts';
import { formatInstant } from '../explorer/instant.ts';
import { scopeOf, type Fact } from './scope.ts';

/** A streamable file, because an export can be larger than memory. */
export interface SavedFile {
  readonly size: number;
  readonly text: () => Promise<string>;
  readonly parts: () => AsyncIterable<string>;
}

interface Summary {
  readonly title: string;
  readonly detail: string;
  readonly events?: readonly LoggedEvent[] | undefined;
}

export interface FileReport extends Summary {
  /** `bad` for evidence against the log. */
  readonly tone: 'good' | 'warn' | 'bad';
  readonly verdict: ClientVerdict;
  /** The query that the file covers, if it has one. */
  readonly scope: readonly Fact[];
}

/** The file type, detected from its first characters. */
export type SavedKind = 'export' | 'tlog-proof' | 'proof' | 'evidence';

/** The prefix length that `detectFileKind` needs. */
export const SNIFF_CHARS = 400;

export function detectFileKind(prefix: string): SavedKind | undefined {
  if (/^(?:\{"version":|\{"proof":\{"format":"qed-export|version,time,)/.test(prefix)) return 'export';
  if (prefix.startsWith(TLOG_PROOF_MARK)) return 'tlog-proof';
  // The Go client sorts the fields, so its incremental proofs do not start with the format.
  if (/^\s*\{\s*"end"\s*:\s*\{/.test(prefix)) return 'proof';
  const format = /^\s*\{\s*"format"\s*:\s*"([^"]*)"/.exec(prefix)?.[1];
  if (format === EVIDENCE_FORMAT) return 'evidence';
  return format === PROOF_FORMAT ? 'proof' : undefined;
}

export async function verifySavedFile(
  kind: SavedKind,
  file: SavedFile,
  trust: Trust,
  now: number,
  request: FileRequest = {},
): Promise<FileReport> {
  async function report(proof: ProofFile): Promise<FileReport> {
    const { content, verified, verdict } = await verifyFile(
      proof,
      { ...request, now, allowIncomplete: true },
      trust,
    );
    const scope = scopeOf(content, request);
    if (verified) return { ...summarize(content, trust, now), tone: 'good', verdict, scope };
    return {
      title: INCOMPLETE,
      detail: verdict.checks.some(({ code }) => code === 'payload-withheld')
        ? 'The file lacks payloads that are neither erased nor expired.'
        : 'Some checks below could not be completed.',
      tone: 'warn',
      scope,
      verdict,
    };
  }
  if (kind === 'export') return report({ kind, parts: file.parts() });
  if (file.size > EVIDENCE_BYTES_MAX) {
    throw new QedError('proof-malformed', `the file has more than ${EVIDENCE_BYTES_MAX} bytes`);
  }
  const text = await file.text();
  if (kind === 'tlog-proof') return report({ kind, text });
  const json = decodeJson(text);
  if (json === undefined) throw new QedError('proof-malformed', 'the file is truncated or not valid JSON');
  try {
    return kind === 'evidence' ? checkEvidence(json, trust) : await report({ kind, json });
  } catch (error) {
    throw explained(error, declaredVkey(json), trust);
  }
}

function checkEvidence(json: unknown, trust: Trust): FileReport {
  const evidence = verifyEvidence(json, trust);
  const { conclusive, statement } = evidence;
  return {
    tone: 'bad',
    scope: [],
    verdict: evidenceVerdict(trust.log, evidence),
    title: conclusive ? 'This log has contradicted itself' : 'The evidence is serious but not conclusive',
    detail: conclusive
      ? `${sentence(statement)} This can be verified with only the public key of the log.`
      : `${sentence(statement)} The log signatures are valid; the rest of the file cannot be verified.`,
  };
}

function sentence(text: string): string {
  const whole = text.endsWith('.') ? text : `${text}.`;
  return whole.slice(0, 1).toUpperCase() + whole.slice(1);
}

function summarize(proven: FileContent, { log }: Trust, now: number): Summary {
  switch (proven.kind) {
    case 'export':
      if (proven.selection)
        return {
          title: `${formatCount(proven.events, 'event')} of a query, unchanged`,
          detail: sentence(`The file covers this query and no other: ${proven.selection.statement.message}`),
        };
      return {
        title: `${formatCount(proven.events, 'event')}, complete and unchanged`,
        detail: `The file contains every entry of ${log.name} from version ${formatNumber(proven.from)} to ${formatNumber(proven.to)}.`,
      };
    case 'tlog-proof':
      return {
        title: `Logged at version ${formatNumber(proven.version)} at ${formatInstant(proven.time, true)}`,
        detail: `Signed by the key of ${log.name}.`,
      };
    case 'membership': {
      const { snapshot } = proven;
      const { title, detail, isPresent } = describeMembership(proven, now);
      const coverage = `The proof covers the log up to version ${formatNumber(snapshot.version)}, logged at ${formatInstant(snapshot.time, true)}.`;
      return {
        title: isPresent
          ? `Logged at version ${formatNumber(proven.version!)} at ${formatInstant(proven.time!, true)}`
          : title,
        detail: proven.exists ? coverage : detail,
      };
    }
    case 'receipt':
      return {
        title: `A receipt for ${formatCount(proven.to - proven.from + 1, 'event')}`,
        detail: `Logged from version ${formatNumber(proven.from)} to ${formatNumber(proven.to)} at ${formatInstant(proven.time, true)}.`,
      };
    case 'incremental':
      return {
        title: 'The snapshots are consistent',
        detail: `Its state at version ${formatNumber(proven.end.snapshot.version)} contains all of its state at version ${formatNumber(proven.start.snapshot.version)}, unchanged.`,
      };
    case 'snapshot':
      return {
        title: `A signed snapshot of ${formatCount(proven.snapshot.version + 1, 'entry', 'entries')}`,
        detail: `The log signed it; its newest entry was logged at ${formatInstant(proven.snapshot.time, true)}.`,
      };
    case 'label':
      if (proven.isCountOnly)
        return { title: 'A count, without its events', detail: sentence(proven.statement.message) };
      return {
        title: `${formatCount(proven.events.length, 'event')} of a query, unchanged`,
        detail: sentence(`The file covers this query and no other: ${proven.statement.message}`),
        events: proven.events,
      };
  }
}

/** Adds a hint for the most common cause of rejection: a proof from a different log. */
function explained(error: unknown, remark: string | undefined, { log }: Trust): unknown {
  if (!(error instanceof QedError) || remark === undefined) return error;
  const name = remark.split('+', 1)[0]!;
  if (name === log.name || (error.code !== 'note-unsigned' && error.code !== 'origin-mismatch')) return error;
  return new QedError(error.code, `the file refers to ${name}, but the trusted key is for ${log.name}`, {
    cause: error,
    hint: 'Enter the key of that log, from a source that you trust.',
  });
}
