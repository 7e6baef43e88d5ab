// Checks the audited checkpoint.
import { nativeVerify } from '../../../src/crypto/ed25519-node.ts';
import { formatVkey } from '../../../src/crypto/vkey.ts';
import { type Check } from './check-result.ts';
import { dateOf } from './format.ts';
import { checkPolicy, type Policy } from '../../../src/crypto/policy.ts';
import { type Head } from '../../../src/verify/head.ts';

export function checkQuorum({ note }: Head, policy: Policy): Check {
  const { cosignatures, quorumTime } = checkPolicy(note, policy, nativeVerify);
  const names = cosignatures.map(({ name }) => name).join(', ');
  const message =
    quorumTime === null
      ? 'The policy requires no cosignatures.'
      : `The policy's quorum cosigned the checkpoint on ${dateOf(quorumTime * 1000)}: ${names}.`;
  return { name: 'policy', status: 'verified', message };
}

export function signed({ key }: Head): Check {
  const message = `The key ${formatVkey(key)} signed the checkpoint.`;
  return { name: 'signature', status: 'verified', message };
}
