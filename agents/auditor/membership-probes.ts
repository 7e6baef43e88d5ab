// Probes the log with membership queries: random logged events must be proven present, and random
// digests absent. Responses are verified as in the client, and their snapshots are audited.
import { refusedProof, type Evidence } from '../../src/core/verify/evidence/evidence.ts';
import { parseMembership, type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { verifyMembership, type VerifiedMembership } from '../../src/core/protocol/proofs/verify.ts';
import { type AuditReplica } from '../../src/server/replay/audit-replica.ts';
import { describeCheckpoint } from '../../src/server/replay/log-source.ts';
import { QedError, type ErrorCode } from '../../src/core/base/errors.ts';
import { type LogClient } from '../runtime/log/log-client.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { type RunCheck } from './checks.ts';
import { DIGEST_BYTES } from '../../src/core/crypto/hash.ts';

export type ProbeKind = 'presence' | 'absence';
export type ProbeOutcome = 'verified' | 'refused';

export interface ProbeOptions extends Pick<WatchContext, 'log' | 'primitives' | 'raise'> {
  readonly client: Pick<LogClient, 'membership'>;
  readonly replica: Pick<AuditReplica, 'distinct' | 'eventNear'>;
  /** After an invalid batch, probes would only repeat its alert. */
  readonly isStopped: () => boolean;
  readonly offer: (signed: SignedSnapshot) => void;
  readonly random: (length: number) => Uint8Array;
  readonly onEnd: (end: ProbeOutcome) => void;
}

/** A logged event and its first version. */
interface Picked {
  readonly eventDigest: Uint8Array;
  readonly version: number;
}

/** Larger responses are not kept as evidence. */
const RESPONSE_CHARS_MAX = 64 * 1024;
/** Nor are deeper ones, which could overflow the stack when they are serialised. */
const RESPONSE_DEPTH_MAX = 16;

function isShallow(json: unknown, depthMax: number): boolean {
  if (typeof json !== 'object' || json === null) return true;
  return depthMax > 0 && Object.values(json).every((one) => isShallow(one, depthMax - 1));
}

export function createProbe(kind: ProbeKind, options: ProbeOptions): RunCheck {
  const { log, client, replica, offer, primitives, raise } = options;
  /** Repeated until the log responds, so that it cannot evade the probes of one event. */
  let outstanding: ReturnType<typeof pick> | undefined;

  function pick(): Picked | Pick<Picked, 'eventDigest'> {
    const eventDigest = options.random(DIGEST_BYTES);
    if (kind === 'absence') return { eventDigest };
    const { key, version } = replica.eventNear(eventDigest);
    return { eventDigest: key, version };
  }

  function verifyResponse(response: unknown, picked: Picked | Pick<Picked, 'eventDigest'>): ProbeOutcome {
    const { eventDigest } = picked;
    try {
      const found = verifyMembership(response, { eventDigest }, { log }, primitives);
      offer(parseMembership(response).signedSnapshot);
      return checkFound(found, picked);
    } catch (error) {
      if (!(error instanceof QedError) || error.kind !== 'verification') throw error;
      const isShort =
        isShallow(response, RESPONSE_DEPTH_MAX) && JSON.stringify(response).length <= RESPONSE_CHARS_MAX;
      const evidence = isShort ? refusedProof(log, eventDigest, response, error.code) : undefined;
      const asked = 'version' in picked ? `the event at version ${picked.version}` : 'a random digest';
      raiseAbout(error.code, `${error.message} (for ${asked})`, evidence);
      return 'refused';
    }
  }

  /** Checks a verified result against the expected one. Throws if the node is lagging. */
  function checkFound(
    { version, snapshot }: Pick<VerifiedMembership, 'version' | 'snapshot'>,
    picked: Picked | Pick<Picked, 'eventDigest'>,
  ): ProbeOutcome {
    const checkpoint = describeCheckpoint({ size: snapshot.version + 1, root: snapshot.historyDigest });
    if (!('version' in picked)) {
      if (version === null) return 'verified';
      raiseAbout(
        'query-mismatch',
        `it proves membership of a random digest at version ${version} (${checkpoint})`,
      );
      return 'refused';
    }
    if (snapshot.version < picked.version) {
      throw new QedError('version-unknown', `the node has not reached version ${picked.version}`);
    }
    if (version === picked.version) return 'verified';
    const claim = version === null ? 'is absent' : `was first logged at version ${version}`;
    raiseAbout(
      'query-mismatch',
      `it proves that an event ${claim}, which is at version ${picked.version} (${checkpoint})`,
    );
    return 'refused';
  }

  function raiseAbout(code: ErrorCode, reason: string, evidence?: Evidence): void {
    const message = `invalid membership response from ${log.name}: ${reason}`;
    raise({ kind: 'inconsistent', subject: `probes ${code}`, code, message, evidence });
  }

  return async () => {
    if (replica.distinct === 0 || options.isStopped()) return false;
    outstanding ??= pick();
    const end = verifyResponse(await client.membership(outstanding.eventDigest), outstanding);
    outstanding = undefined;
    options.onEnd(end);
    return end === 'verified';
  };
}
