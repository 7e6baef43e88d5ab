// Assembles the verifier of a live log from what its user trusts and requires.
import { QedError } from '../../base/errors.ts';
import { isApplicationKey } from '../../protocol/api-key.ts';
import { isBoundCredential, parseBoundCredential, tokenScope } from './bound-credential.ts';
import { type LogCaller } from './caller.ts';
import { type VerifierSession } from './session.ts';
import { createTenantResolver } from './tenant-keys.ts';
import { createVerifiedHead, type HeadOptions } from './verified-head.ts';
import { createQuorumTracker } from './witness-quorum.ts';

export interface VerifierOptions
  extends
    Pick<VerifierSession, 'trust' | 'tenant' | 'primitives' | 'now' | 'sleep' | 'defer' | 'timeoutMs'>,
    Partial<Pick<VerifierSession, 'maxAgeMs' | 'writer' | 'payloadsAsOf'>> {
  /** The credential tells which events may be read. The verifier never sends it. */
  readonly apiKey?: string | undefined;
  readonly allowIncomplete?: boolean | undefined;
  readonly headStore?: HeadOptions['store'];
  readonly onEvidence?: HeadOptions['onEvidence'];
}

export function openVerifier(caller: LogCaller, options: VerifierOptions): VerifierSession {
  const { trust, primitives, now, sleep, maxAgeMs, apiKey, onEvidence } = options;
  if (!trust && maxAgeMs !== undefined)
    throw new QedError('bad-request', "cannot check maxAgeMs with trust: 'none'");
  const session: VerifierSession = {
    caller,
    head: trust && createVerifiedHead({ trust, primitives, store: options.headStore, onEvidence }),
    trust,
    quorumTracker: trust?.policy && createQuorumTracker({ trust, primitives, sleep, now }),
    maxAgeMs,
    primitives,
    now,
    sleep,
    defer: options.defer,
    timeoutMs: options.timeoutMs,
    allowIncomplete: options.allowIncomplete ?? false,
    writer: options.writer,
    payloadsAsOf: options.payloadsAsOf,
    tenant: options.tenant,
    token: tokenScope(parseBoundCredential(apiKey ?? '').secret),
    isBound: isBoundCredential(apiKey),
    isApplication: isApplicationKey(apiKey),
    resolveTenant: createTenantResolver(() => session),
  };
  return session;
}
