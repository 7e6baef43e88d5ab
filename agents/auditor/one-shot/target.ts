// Checks the audited checkpoint.
import { nativeVerify } from '../../../src/core/crypto/ed25519-node.ts';
import { formatVkey } from '../../../src/core/crypto/vkey.ts';
import { errorCheck, type Check } from './check-result.ts';
import { count, dateOf } from './format.ts';
import { checkPolicy, type Policy } from '../../../src/core/crypto/policy.ts';
import { type HeadComparison } from '../../../src/server/replay/stored-head.ts';
import { type Head } from '../../../src/core/verify/head.ts';

export function checkQuorum({ note }: Head, policy: Policy): Check {
  const { cosignatures, quorumTime } = checkPolicy(note, policy, nativeVerify);
  const names = cosignatures.map(({ name }) => name).join(', ');
  const message =
    quorumTime === null
      ? 'The policy requires no cosignatures.'
      : `The policy's quorum cosigned the checkpoint on ${dateOf(quorumTime * 1000)}: ${names}.`;
  return { name: 'policy', status: 'verified', message };
}

/** `sizeMin` is 0 for a source that may lag. */
export function checkStoredHead(comparison: HeadComparison, { size }: Head, sizeMin: number): Check[] {
  const name = 'head';
  if (comparison.relation === 'conflicting')
    return [{ ...errorCheck(name, comparison.error), evidence: comparison.evidence }];
  if (comparison.relation === 'unknown' && comparison.cause === 'gap') {
    const message = 'The stored head ends among lost versions, and cannot be compared.';
    return [{ name, status: 'incomplete', code: 'block-damaged', message }];
  }
  if (size < sizeMin) {
    // An address does not show whether it is a node, which must be current, or a mirror.
    const message = `The stored head has ${count(sizeMin, 'entry')}, but this server has ${size}: it lags or was rolled back. If it mirrors an archive, audit that archive.`;
    return [{ name, status: 'incomplete', code: 'head-rollback', message }];
  }
  const { matched } = comparison;
  const message = `The history matches the stored head up to version ${matched - 1}.`;
  return matched > 0 ? [{ name, status: 'verified', message }] : [];
}

export function signed({ key }: Head): Check {
  const message = `The key ${formatVkey(key)} signed the checkpoint.`;
  return { name: 'signature', status: 'verified', message };
}
