// The result of one check in an audit.
import { type Evidence } from '../../../src/core/verify/evidence/evidence.ts';
import { checkFromError, type CheckResult } from '../../../src/core/base/verdict.ts';
import { QedError } from '../../../src/core/base/errors.ts';

export type CheckName =
  | 'signature'
  | 'policy'
  | 'manifest'
  | 'head'
  | 'since'
  | 'recovery'
  | 'entries'
  | 'gaps'
  | 'map'
  | 'headers'
  | 'payloads'
  | 'state'
  | 'compare'
  | 'checkpoints'
  | 'snapshots';

export interface Check extends CheckResult<CheckName> {
  readonly evidence?: Evidence | undefined;
}

/** Rethrows programming errors, which say nothing about the log. */
export function errorCheck(name: CheckName, error: unknown, subject?: string): Check {
  if (!(error instanceof QedError) || error.kind === 'bug') throw error;
  const prefix = subject === undefined ? '' : `${subject}: `;
  const hint = error.hint === undefined ? '' : `. ${error.hint}`;
  return { ...checkFromError(name, error), message: prefix + error.message + hint };
}
