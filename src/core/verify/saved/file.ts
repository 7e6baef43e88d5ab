// Verifies a saved proof, a tlog-proof or evidence against the caller's request. The file cannot
// remove a check: if its kind does not cover a part of the request, the verdict is incomplete.
import { QedError, usage } from '../../base/errors.ts';
import { fieldOf } from '../../base/json.ts';
import { decodeJson } from '../../crypto/encoding.ts';
import { formatVkey } from '../../crypto/vkey.ts';
import { checkDigest } from '../../protocol/arguments.ts';
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { malformed } from '../../protocol/proofs/proof.ts';
import { type Primitives } from '../../protocol/proofs/verify.ts';
import {
  conclude,
  needsQuorum,
  passed,
  QUORUM_CHECK,
  signatureCheck,
  type Check,
  type Checked,
  type CheckName,
} from '../checks.ts';
import { type Caveat } from '../caveats.ts';
import { EVIDENCE_BYTES_MAX, EVIDENCE_FORMAT } from '../evidence/evidence.ts';
import { verifyEvidence, type CheckedEvidence } from '../evidence/verify.ts';
import { listedKey, pastOf, type Head } from '../head.ts';
import { type TrustRoot } from '../trust.ts';
import { START_OF_CHECKPOINT, type SavedCheckpoints } from './checkpoints.ts';
import { isFeedLine, readFeedLine } from './feed-output.ts';
import { claimsProof, notAProof, PROOF_FORMAT, startsProof } from './format.ts';
import { FileHistory } from './history.ts';
import { type Expected, type Statement } from './kind.ts';
import { readHeader, replay, type LineReader, type SavedContent } from './replay.ts';
import { checkTlogProof, parseTlogProof, TLOG_PROOF_MARK, type SavedTlogProof } from './tlog-proof.ts';
import { ProofRecord } from '../proof-record.ts';

export type FileContent =
  | SavedContent
  | SavedTlogProof
  | SavedCheckpoints
  | { readonly kind: 'evidence'; readonly origin: string; readonly evidence: CheckedEvidence };

export interface FileContext {
  readonly expected: Expected;
  readonly trust: TrustRoot;
  readonly primitives: Primitives;
  readonly now: number;
  /** True if the expected tenant is only that of the caller's API key, and was not named. */
  readonly isTenantImplied?: boolean | undefined;
  /** Receives each page of events. They are not authentic until `concludeFile` has passed. */
  readonly onEvents?: ((events: readonly VerifiedEvent[]) => void) | undefined;
}

/** A file that is read but not authenticated yet: pass it to `concludeFile`. */
export interface OpenedFile extends Statement<FileContent> {
  /**
   * The file's signed heads. Undefined for evidence, whose heads contradict each other, and for
   * bare checkpoints, which only the log can link.
   */
  readonly history: FileHistory | undefined;
  /**
   * The record of what the file's query has read. Undefined for evidence and tlog-proofs, which
   * have no chains.
   */
  readonly record?: ProofRecord;
}

export interface CheckedFile extends Checked {
  readonly content: FileContent;
  /** The checkpoints that the result is proven consistent with. */
  readonly heads: readonly Head[];
  /** Unix time in seconds: the result covers all that the quorum had cosigned by then. */
  readonly quorumTime: number | null;
}

/** Starts reading a file. Push each line, then call `end`. */
export function openFile(context: FileContext) {
  if (context.expected.eventDigest) checkDigest(context.expected.eventDigest);
  const reader = readFile(context);
  reader.next();
  return {
    push: (line: string): void => void reader.next(line),
    end: () => reader.next().value as OpenedFile,
  };
}

function* readFile(context: FileContext): LineReader<OpenedFile> {
  const { expected, trust, primitives, now, onEvents } = context;
  const { hash } = primitives;
  let text = yield;
  if (text === undefined) throw usage('the file is empty');
  if (readFeedLine(text)?.some(({ checkpoint }) => checkpoint !== undefined) === true)
    throw usage('the file has signed checkpoints, but no proof', { hint: COMPARE_HINT });
  if (isFeedLine(text) || /^(?:"?version"?,|\{"version":)/i.test(text))
    throw usage('the file has events, but no proof', {
      hint: 'Use qed search --save. To compare the output of a feed with the log, use qed verify with --compare URL.',
    });
  if (startsProof(text)) {
    const header = readHeader(text);
    const history = new FileHistory(trust, header.head, primitives);
    const clock = () => ({ now, asOf: expected.payloadsAsOf?.getTime() });
    const record = new ProofRecord();
    return {
      history,
      record,
      ...(yield* replay(header, { expected, history, hash, clock, record, onEvents })),
    };
  }
  for (let line = yield; line !== undefined; line = yield) {
    text += line;
    if (text.length > EVIDENCE_BYTES_MAX) throw unknownFormat(text);
  }
  if (START_OF_CHECKPOINT.test(text))
    throw usage('the file is a checkpoint, not a proof', { hint: COMPARE_HINT });
  if (!text.startsWith(TLOG_PROOF_MARK)) return openEvidence(text, context);
  const proof = parseTlogProof(text);
  const history = new FileHistory(trust, proof.checkpoint, primitives);
  return { history, ...checkTlogProof(proof, history.head, expected, hash) };
}

const COMPARE_HINT = 'To check that the log still extends it, use qed verify with --compare URL.';

function unknownFormat(text: string): QedError {
  if (!claimsProof(text)) return notAProof();
  return malformed('the file', `is not ${PROOF_FORMAT}, a tlog-proof or evidence`);
}

function openEvidence(text: string, { trust, primitives }: FileContext): OpenedFile {
  const json = decodeJson(text);
  if (fieldOf(json, 'format') !== EVIDENCE_FORMAT) throw unknownFormat(text);
  const log = listedKey(trust, fieldOf(json, 'vkey')) ?? trust.log;
  const evidence = verifyEvidence(json, { log }, primitives);
  const content = { kind: 'evidence', origin: log.name, evidence } as const;
  if (pastOf(trust, content)?.isRevoked)
    throw new QedError('key-revoked', `the key of ${log.name} is revoked, so a thief may have signed this`, {
      hint: "To check the evidence regardless, trust only that key's vkey.",
    });
  const check: Check = evidence.conclusive
    ? passed('evidence', evidence.statement)
    : { name: 'evidence', status: 'incomplete', message: 'the signed data alone does not prove the claim' };
  return {
    history: undefined,
    content,
    checks: [passed('signature', `trusted key ${formatVkey(log)}`), check],
  };
}

const SEARCH_UNPROVEN = 'a file can prove only labels and exact indexed terms';

/** The kinds that prove no event. Anyone can turn an export into one of them. */
const WITHOUT_EVENTS: readonly FileContent['kind'][] = ['checkpoints', 'snapshot', 'incremental'];
const NO_EVENT_PROVEN: Check = {
  name: 'inclusion',
  status: 'partial',
  message: 'the file has no proof of any event',
};

export function concludeFile(
  { content, checks, assumed, caveats: limits = [], history, record }: OpenedFile,
  { expected, trust, isTenantImplied = false }: FileContext,
): CheckedFile {
  const loss = history?.declaredLoss();
  const { by, quorumTime = null } = (loss ? undefined : history?.authenticate()) ?? {};
  // A policy does not apply to evidence: the log's own signatures prove the misbehaviour.
  const policy = content.kind === 'evidence' ? undefined : trust.policy;
  // These kinds are about the whole log, whichever tenant the caller's API key is bound to.
  const hasNoTenant = content.kind === 'evidence' || (content.kind === 'checkpoints' && isTenantImplied);
  const isCompared = checks.some(({ name }) => name === 'comparison');
  const requested = requestedChecks(hasNoTenant ? { ...expected, tenant: undefined } : expected);
  const missing = requested.filter((name) => !checks.some((check) => check.name === name));
  const results = [
    ...(loss ? [loss] : []),
    ...(by ? [signatureCheck(by.key, by.size)] : []),
    ...(by && needsQuorum(policy) ? [QUORUM_CHECK] : []),
    ...(isCompared && WITHOUT_EVENTS.includes(content.kind) ? [NO_EVENT_PROVEN] : []),
    ...checks,
    ...missing.map((name): Check => ({
      name,
      status: 'incomplete',
      message:
        name === 'search'
          ? SEARCH_UNPROVEN
          : `a file of kind ${content.kind} has no proof for the requested ${name}`,
    })),
  ];
  const caveats: Caveat[] = assumed ? [assumed === 'event' ? 'expected-event' : 'expected-label'] : [];
  caveats.push(...limits);
  if (content.kind === 'erasure') caveats.push('erased-content', 'remaining-copies');
  const checked = conclude({ trust: { policy }, record }, requested, results, caveats);
  return { content, heads: history?.heads ?? [], quorumTime, ...checked };
}

function requestedChecks({
  eventDigest,
  version,
  label,
  query,
  since,
  tenant,
  payloadsAsOf,
}: Expected): CheckName[] {
  const names: CheckName[] = [];
  if (eventDigest !== undefined || version !== undefined) names.push('event');
  if (label !== undefined || since !== undefined) names.push('label');
  if (query !== undefined) names.push('search');
  // With an event, the tenant is checked only if the event is present.
  if (tenant !== undefined && !eventDigest) names.push('tenant');
  if (payloadsAsOf) names.push('payloads');
  return names;
}
