// Checks the audited checkpoint, and archive metadata that no checkpoint covers.
import { OWNER } from '../../../src/archive/owner-file.ts';
import { corruptFile, type Files } from '../../../src/storage/archive-files.ts';
import { nativeVerify } from '../../../src/crypto/ed25519-node.ts';
import { formatVkey, type Verifier } from '../../../src/crypto/vkey.ts';
import { errorCheck, type Check } from './check-result.ts';
import { count, dateOf } from './format.ts';
import { checkPolicy, type Policy } from '../../../src/crypto/policy.ts';
import { readNote } from '../../../src/archive/signed-notes.ts';
import { type Head } from '../../../src/verify/head.ts';

/** Checks the key file, which no checkpoint covers. */
export async function checkOwner(files: Files, log: Verifier): Promise<readonly Check[]> {
  const text = await readNote(files, OWNER);
  if (text === undefined || text === `${formatVkey(log)}\n`) return [];
  return [errorCheck('metadata', corruptFile(files, OWNER, 'it names another log'))];
}

export function checkQuorum({ note }: Head, policy: Policy): Check {
  const { cosignatures, quorumTime } = checkPolicy(note, policy, nativeVerify);
  const names = cosignatures.map(({ name }) => name).join(', ');
  const message =
    quorumTime === null
      ? 'The policy requires no cosignatures.'
      : `The policy's quorum cosigned the checkpoint on ${dateOf(quorumTime * 1000)}: ${names}.`;
  return { name: 'policy', status: 'verified', message };
}

export function signed({ size, key }: Head): Check {
  const message = `The key ${formatVkey(key)} signed a checkpoint of ${count(size, 'entry')}.`;
  return { name: 'signature', status: 'verified', message };
}
