// Reads and checks the audit target: the latest checkpoint, and archive metadata that no checkpoint
// covers.
import { OWNER } from '../../../src/archive/owner-file.ts';
import { corruptFile, type Files } from '../../../src/storage/archive-files.ts';
import { openCheckpoint } from '../../../src/crypto/checkpoint.ts';
import { nativeVerify } from '../../../src/crypto/ed25519-node.ts';
import { formatVkey, type Verifier } from '../../../src/crypto/vkey.ts';
import { QedError } from '../../../src/base/errors.ts';
import { errorCheck, type Check } from './check-result.ts';
import { count, dateOf } from './format.ts';
import { checkCovers, checkPolicy, type Policy } from '../../../src/crypto/policy.ts';
import { CHECKPOINT, readNote } from '../../../src/archive/signed-notes.ts';

export interface Target {
  readonly size: number;
  readonly root: Uint8Array;
  readonly note: string;
}

export async function readTarget(files: Files, log: Verifier): Promise<Target> {
  const note = await readNote(files, CHECKPOINT);
  if (note === undefined)
    throw new QedError('unreachable', `no checkpoint found at ${files.name}`, {
      hint: 'Specify a directory, s3://bucket/prefix, or a URL that serves /checkpoint.',
    });
  try {
    return openTarget(note, log);
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    throw new QedError(error.code, `the checkpoint of ${files.name}: ${error.message}`, {
      hint: error.hint,
    });
  }
}

export function openTarget(note: string, log: Verifier): Target {
  return { ...openCheckpoint(note, log, nativeVerify), note };
}

/** Checks the key file, which no checkpoint covers. */
export async function checkOwner(files: Files, log: Verifier): Promise<readonly Check[]> {
  const text = await readNote(files, OWNER);
  if (text === undefined || text === `${formatVkey(log)}\n`) return [];
  return [errorCheck('metadata', corruptFile(files, OWNER, 'it names another log'))];
}

export function checkQuorum({ note }: Target, log: Verifier, policy: Policy): Check {
  checkCovers(policy, log);
  const { cosignatures, quorumTime } = checkPolicy(note, policy, nativeVerify);
  const names = cosignatures.map(({ name }) => name).join(', ');
  const message =
    quorumTime === null
      ? 'The policy requires no cosignatures.'
      : `The policy's quorum cosigned the checkpoint on ${dateOf(quorumTime * 1000)}: ${names}.`;
  return { name: 'policy', status: 'verified', message };
}

export function signed({ size }: Target, log: Verifier): Check {
  const message = `The key ${formatVkey(log)} signed a checkpoint of ${count(size, 'entry')}.`;
  return { name: 'signature', status: 'verified', message };
}
