// Streams a file through the verifier of src/core/verify/saved.
import { QedError } from '../core/base/errors.ts';
import { rejectUnknownOptions, SWITCH, type OptionNames } from '../core/base/options.ts';
import { loadAlgorithms } from '../core/crypto/policy.ts';
import { notExtended, PORTABLE } from '../core/protocol/proofs/verify.ts';
import { requireComplete } from '../core/verify/checks.ts';
import { concludeFile, openFile, type CheckedFile } from '../core/verify/saved/file.ts';
import { splitLines, startsProof, type ProofFile } from '../core/verify/saved/format.ts';
import { type Expected } from '../core/verify/saved/kind.ts';
import { toTrustRoot, type TrustInput } from '../core/verify/trust.ts';
import { latest } from '../core/verify/live/accept-snapshot.ts';
import { anchorLine, anchorTlogProof } from './save.ts';
import { type Session } from './session.ts';
import { tenantName } from '../core/verify/live/session.ts';
import { checkPeriod, withLabelQuery } from '../core/search/verify/saved-search.ts';

export interface FileRequest extends Omit<Expected, 'rules'> {
  /** Unix time in milliseconds. Default: the system clock. */
  readonly now?: number | undefined;
  /** Returns a partly verified result instead of throwing. Default: false. */
  readonly allowIncomplete?: boolean | undefined;
}

const OPTIONS: OptionNames<FileRequest> = {
  eventDigest: true,
  version: true,
  label: true,
  query: true,
  since: true,
  until: true,
  tenant: true,
  payloadsAsOf: true,
  now: true,
  allowIncomplete: SWITCH,
};

export function readRequest(request: FileRequest) {
  const { now = Date.now(), ...expected } = rejectUnknownOptions('cannot verify the file', request, OPTIONS);
  // `tenantName` throws if the tenant has the wrong type.
  tenantName(expected.tenant);
  checkPeriod(expected);
  return { expected: withLabelQuery(expected), now };
}

/**
 * Verifies a saved proof, an export, a tlog-proof or evidence offline. Throws if a check fails or,
 * without `allowIncomplete`, cannot be completed. `request` says what the file must prove; what it
 * omits is taken from the file.
 *
 * @example
 * const file = await readFile('alice.ndjson', 'utf8');
 * const { verdict, content } = await verifyFile(file, { label: 'user:alice' }, vkey);
 */
export async function verifyFile(
  file: ProofFile,
  request: FileRequest,
  trust: TrustInput,
  primitives = PORTABLE,
): Promise<CheckedFile> {
  const context = { ...readRequest(request), trust: toTrustRoot(trust), primitives };
  await loadAlgorithms(context.trust.policy);
  const reader = openFile(context);
  for await (const line of splitLines(file)) reader.push(line);
  const checked = concludeFile(reader.end(), context);
  requireComplete({ ...context, allowIncomplete: request.allowIncomplete }, checked.verdict.checks);
  return checked;
}

/** Yields the file, linked to a current checkpoint. Throws if the log does not extend it. */
export async function* refresh(
  session: Session,
  file: ProofFile,
  request: FileRequest = {},
): AsyncGenerator<string, void> {
  const { trust, primitives } = session;
  if (!trust) throw new QedError('vkey-unknown', 'cannot refresh a proof without a trusted key');
  await loadAlgorithms(trust.policy);
  const reader = openFile({ ...readRequest(request), trust, primitives });
  let isCopied: boolean | undefined;
  for await (const line of splitLines(file)) {
    reader.push(line);
    isCopied ??= startsProof(line);
    if (isCopied) yield line;
  }
  const { content, history } = reader.end();
  if (!history) throw new QedError('bad-request', 'evidence cannot be refreshed');
  history.checkPastLines();
  const { largest } = history;
  const { signedSnapshot, cosigned = signedSnapshot } = await latest(session);
  if (cosigned.snapshot.version + 1 < largest.size)
    throw notExtended(largest.size - 1, cosigned.snapshot.version);
  yield content.kind === 'tlog-proof'
    ? anchorTlogProof(session, content.proof, largest, cosigned)
    : anchorLine(session, largest, cosigned);
}
