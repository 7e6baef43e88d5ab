// Probes the log with membership queries: random logged events must be proven present, and random
// digests absent. Responses are verified as in the client, and their snapshots are audited.
import { repeat } from '../../src/base/sleep.ts';
import { refusedProof, type Evidence } from '../../src/verify/evidence/evidence.ts';
import { parseMembership } from '../../src/protocol/proofs/proof.ts';
import { verifyMembership, type VerifiedMembership } from '../../src/protocol/proofs/verify.ts';
import { QedError, type ErrorCode } from '../../src/base/errors.ts';
import { type LogClient } from '../runtime/log/log-client.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { type Audit } from './audit-loop.ts';
import { type Coverage, type Picked } from './coverage.ts';

export type ProbeKind = 'presence' | 'absence';
export type ProbeOutcome = 'verified' | 'refused';

export interface ProbeOptions extends Pick<WatchContext, 'log' | 'primitives' | 'raise'> {
  readonly client: Pick<LogClient, 'membership' | 'failover'>;
  readonly coverage: Pick<Coverage, 'pick' | 'size'>;
  readonly audit: Pick<Audit, 'attempt' | 'offer'>;
  readonly random: (length: number) => Uint8Array;
  /** Interval between probes, which alternate between presence and absence. */
  readonly everyMs: number;
  readonly onEnd: (kind: ProbeKind, end: ProbeOutcome) => void;
}

export interface Probes {
  readonly close: () => Promise<void>;
}

const DIGEST_BYTES = 32;
/** Larger responses are not kept as evidence. */
const RESPONSE_CHARS_MAX = 64 * 1024;
/** Nor are deeper ones, which could overflow the stack when they are serialised. */
const RESPONSE_DEPTH_MAX = 16;

function isShallow(json: unknown, depthMax: number): boolean {
  if (typeof json !== 'object' || json === null) return true;
  return depthMax > 0 && Object.values(json).every((one) => isShallow(one, depthMax - 1));
}

export function startProbes(options: ProbeOptions): Probes {
  const { log, client, coverage, audit, primitives, raise } = options;
  /** Repeated until the log responds, so that it cannot evade the probes of one event. */
  let outstanding: Picked | undefined;

  async function put(kind: ProbeKind): Promise<void> {
    // An empty log has no signed state, so it can prove nothing.
    if (coverage.size === 0) return;
    // Each kind has its own alert, so that absence proofs cannot hide withheld presence proofs.
    const end = await audit.attempt(`${kind} probes`, async () => {
      const picked =
        kind === 'presence'
          ? (outstanding ??= coverage.pick())
          : { eventDigest: options.random(DIGEST_BYTES) };
      if (picked === undefined) return undefined;
      const response = await client.membership(picked.eventDigest);
      return verifyResponse(response, picked);
    });
    if (end === undefined) return;
    if (kind === 'presence') outstanding = undefined;
    options.onEnd(kind, end);
  }

  function verifyResponse(response: unknown, picked: Picked | Pick<Picked, 'eventDigest'>): ProbeOutcome {
    const { eventDigest } = picked;
    try {
      const found = verifyMembership(response, { eventDigest }, { log }, primitives);
      audit.offer(parseMembership(response).signedSnapshot, 'log');
      return checkFound(found, picked);
    } catch (error) {
      if (!(error instanceof QedError) || error.kind !== 'verification') throw error;
      const isShort =
        isShallow(response, RESPONSE_DEPTH_MAX) && JSON.stringify(response).length <= RESPONSE_CHARS_MAX;
      const evidence = isShort ? refusedProof(log, eventDigest, response, error.code) : undefined;
      raiseAbout(error.code, error.message, evidence);
      return 'refused';
    }
  }

  /** Checks a verified result against the expected one. Throws if the node is lagging. */
  function checkFound(
    { version, snapshot }: Pick<VerifiedMembership, 'version' | 'snapshot'>,
    picked: Picked | Pick<Picked, 'eventDigest'>,
  ): ProbeOutcome {
    if (!('version' in picked)) {
      if (version === null) return 'verified';
      raiseAbout('query-mismatch', 'it proves membership of a random digest');
      return 'refused';
    }
    if (snapshot.version < picked.version) {
      client.failover();
      throw new QedError('version-unknown', `the node has not reached version ${picked.version}`);
    }
    if (version === picked.version) return 'verified';
    const claim = version === null ? 'is absent' : `was first logged at version ${version}`;
    raiseAbout('query-mismatch', `it proves that an event ${claim}, which is at version ${picked.version}`);
    return 'refused';
  }

  function raiseAbout(code: ErrorCode, reason: string, evidence?: Evidence): void {
    const message = `invalid membership response from ${log.name}: ${reason}`;
    raise({ kind: 'inconsistent', subject: `probes ${code}`, code, message, evidence });
  }

  let count = 0;
  return {
    close: repeat(options.everyMs, () => put(count++ % 2 === 0 ? 'presence' : 'absence')),
  };
}
