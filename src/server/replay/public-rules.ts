// The rules that need only public data. header-rules.ts and payload-rules.ts have the others.
import { QedError, type ErrorCode } from '../../core/base/errors.ts';
import { equalBytes, readU64 } from '../../core/crypto/encoding.ts';
import { shapeViolation } from '../../core/protocol/batch-rules.ts';
import { type Evidence } from '../../core/verify/evidence/evidence.ts';
import { ENTRY_BYTES, ENTRY_TIME_AT, viewEntry, type Entry } from '../../core/trees/history/entry.ts';
import { describeCheckpoint, type SignedHead } from './log-source.ts';
import { type ReplayBatch } from './segments.ts';

/** Rules that only data under the log's signature can violate. */
const SIGNED_RULES = [
  'time',
  'batch-shape',
  'order',
  'hyper-digest',
  'header',
  'link',
  'index-digest',
  'system-event',
  'derived-labels',
] as const;

/** The other rules depend on the source, the verifier's clock or its software version. */
export type Rule =
  | (typeof SIGNED_RULES)[number]
  | 'history-root'
  | 'unlogged-erasure'
  | 'withheld'
  | 'erasure-time'
  | 'unknown-kind';

export interface Violation {
  readonly kind: 'violation';
  readonly rule: Rule;
  readonly version: number;
  readonly error: QedError;
  readonly evidence?: Evidence | undefined;
}

export function violation(rule: Rule, version: number, code: ErrorCode, message: string): Violation {
  return { kind: 'violation', rule, version, error: new QedError(code, message) };
}

/** The entry at this version has the index digest of the one before. */
export function continuedBatch(version: number): Violation {
  const message = `the entry at version ${version} continues a batch that an earlier checkpoint had ended`;
  return violation('order', version, 'log-invalid', message);
}

/** How the agent and `qed audit` word a violation. Without evidence, only this names the tree. */
export function describeViolation({ error, evidence }: Violation, head: SignedHead): string {
  return evidence ? error.message : `${error.message} (${describeCheckpoint(head)})`;
}

/** True if the log itself is invalid, so that no retry or other source can succeed. */
export function implicatesLog({ rule }: Violation): boolean {
  return SIGNED_RULES.some((signed) => signed === rule);
}

/** Undefined if the timestamp is 2^53 or greater. */
export function timeOf({ entries }: Pick<ReplayBatch, 'entries'>): number | undefined {
  return readU64(entries, ENTRY_TIME_AT);
}

/** Checks each batch, and that it may follow its predecessor. `last` is the entry before them. */
export function checkBatches(
  batches: readonly ReplayBatch[],
  last: Entry | undefined,
): Violation | undefined {
  let previous = last;
  for (const { versionFirst: version, entries } of batches) {
    const entry = viewEntry(entries.subarray(0, ENTRY_BYTES));
    if (!entry)
      return violation(
        'time',
        version,
        'proof-malformed',
        `the timestamp at version ${version} is 2^53 or greater`,
      );
    if (entry.time < (previous?.time ?? 0))
      return violation('time', version, 'time-backwards', `the timestamp decreases at version ${version}`);
    if (previous && equalBytes(previous.indexDigest, entry.indexDigest)) return continuedBatch(version);
    const shape = shapeViolation(entries);
    if (shape !== undefined)
      return violation('batch-shape', version, 'log-invalid', `the batch from version ${version} ${shape}`);
    previous = entry;
  }
  return undefined;
}
