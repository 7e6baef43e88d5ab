// Verifies a saved proof or an export against the caller's request. The file cannot remove a check:
// if its kind does not cover a part of the request, the verdict is incomplete.
import { PORTABLE, type Primitives, type Trust } from '../protocol/proofs/verify.ts';
import { QedError } from '../base/errors.ts';
import { rejectUnknownOptions, SWITCH } from '../base/options.ts';
import { openBundle, type BundleQuery } from './saved-proof.ts';
import {
  conclude,
  needsQuorum,
  QUORUM_CHECK,
  requireComplete,
  signatureCheck,
  type Checked,
} from '../verify/checks.ts';
import { openExport } from './export.ts';
import { verifyTlogProof } from './tlog-proof.ts';
import { fileChecks, REQUEST_OPTIONS, requestedChecks, type FileContent } from './file-checks.ts';
import { alreadyBlinded, expectedDigest } from './saved-fields.ts';

export type ProofFile =
  | { readonly kind: 'export'; readonly parts: AsyncIterable<string> | Iterable<string> }
  | { readonly kind: 'tlog-proof'; readonly text: string }
  | { readonly kind: 'proof'; readonly json: unknown };

export interface FileRequest extends BundleQuery {
  /** Returns a partly verified result instead of throwing. Default: false. */
  readonly allowIncomplete?: boolean | undefined;
}
export { type FileContent };

export interface CheckedFile extends Checked {
  readonly content: FileContent;
}

/** Throws if a check fails or, without `allowIncomplete`, cannot be completed. */
export async function verifyFile(
  file: ProofFile,
  given: FileRequest,
  trust: Trust,
  primitives = PORTABLE,
): Promise<CheckedFile> {
  const names = { ...REQUEST_OPTIONS, allowIncomplete: SWITCH };
  const { allowIncomplete, ...request } = rejectUnknownOptions('cannot verify the file', given, names);
  const content = await openFile(file, request, trust, primitives);
  const checks = [
    signatureCheck(trust.log, sizeOf(content)),
    ...(needsQuorum(trust.policy) ? [QUORUM_CHECK] : []),
    ...fileChecks(content, request),
  ];
  const checked = conclude({ trust }, requestedChecks(request), checks, caveatsOf(content, request));
  requireComplete({ trust, allowIncomplete }, checked.verdict.checks);
  return { content, ...checked };
}

async function openFile(
  file: ProofFile,
  subject: BundleQuery,
  trust: Trust,
  primitives: Primitives,
): Promise<FileContent> {
  if (file.kind === 'proof') return openBundle(file.json, subject, trust, primitives);
  if (file.kind === 'export')
    return { kind: 'export', ...(await openExport(file.parts, trust, primitives, subject)) };
  const eventDigest = expectedDigest(primitives.hash, subject);
  if (!eventDigest)
    throw new QedError('bad-request', 'cannot verify a tlog-proof without its event', {
      hint: 'Specify the event, as text or as a file.',
    });
  try {
    return { kind: 'tlog-proof', eventDigest, ...verifyTlogProof(file.text, eventDigest, trust, primitives) };
  } catch (error) {
    if (subject.tenant === undefined) throw error;
    // Fails in the same way, unless the given digest was already blinded.
    verifyTlogProof(file.text, subject.eventDigest!, trust, primitives);
    throw alreadyBlinded();
  }
}

function sizeOf(content: FileContent): number {
  if (content.kind === 'tlog-proof') return content.size;
  return (content.kind === 'incremental' ? content.end : content).snapshot.version + 1;
}

function caveatsOf(content: FileContent, { eventDigest, label }: FileRequest): readonly string[] {
  const { kind } = content;
  const isQuery = kind === 'label' || (kind === 'export' && (content.selection?.query.length ?? 0) > 0);
  const caveats: string[] = [];
  if ((kind === 'membership' || kind === 'receipt') && !eventDigest)
    caveats.push('that this is your event (none was specified)');
  if (isQuery && label === undefined) caveats.push('that this is your label (none was specified)');
  return caveats;
}
