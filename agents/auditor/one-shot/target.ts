// Reads and checks the audit target: the latest checkpoint, and archive metadata that no checkpoint
// covers.
import { OWNER } from '../../../src/archive/owner-file.ts';
import { corruptFile, type Files } from '../../../src/storage/archive-files.ts';
import { openCheckpoint } from '../../../src/crypto/checkpoint.ts';
import { nativeVerify } from '../../../src/crypto/ed25519-node.ts';
import { decodeBase64, decodeDecimal } from '../../../src/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../src/crypto/hash.ts';
import { openNote } from '../../../src/crypto/note.ts';
import { formatVkey, type Verifier } from '../../../src/crypto/vkey.ts';
import { QedError } from '../../../src/base/errors.ts';
import { errorCheck, type Check } from './check-result.ts';
import { count, dateOf } from './format.ts';
import { checkCovers, checkPolicy, type Policy } from '../../../src/crypto/policy.ts';
import { CHECKPOINT, readNote } from '../../../src/archive/signed-notes.ts';

export interface Target {
  readonly origin: string;
  readonly size: number;
  readonly root: Uint8Array;
  readonly note: string;
}

export interface LogIdentity {
  readonly log: Verifier;
  /** The caller declares this a tiled log of another implementation. */
  readonly foreign?: boolean | undefined;
}

export async function readTarget(files: Files, identity: LogIdentity): Promise<Target> {
  const note = await readNote(files, CHECKPOINT);
  if (note === undefined)
    throw new QedError('unreachable', `no checkpoint found at ${files.name}`, {
      hint: 'Specify a directory, s3://bucket/prefix, or a URL that serves /checkpoint.',
    });
  try {
    return openTarget(note, identity);
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    const mayBeForeign = !identity.foreign && ['note-malformed', 'origin-mismatch'].includes(error.code);
    throw new QedError(error.code, `the checkpoint of ${files.name}: ${error.message}`, {
      hint: mayBeForeign ? 'If this is not a qed log, pass --foreign.' : error.hint,
    });
  }
}

/** A foreign log's checkpoint may have extension lines, and an origin other than its key's name. */
export function openTarget(note: string, { log, foreign }: LogIdentity): Target {
  if (!foreign) return { ...openCheckpoint(note, log, nativeVerify), note };
  const [origin = '', decimal = '', base64 = ''] = openNote(note, [log], nativeVerify).text.split('\n');
  const [size, root] = [decodeDecimal(decimal), decodeBase64(base64)];
  if (size !== undefined && root?.length === DIGEST_BYTES) return { origin, size, root, note };
  throw new QedError('note-malformed', 'expected a size on line 2 and a root on line 3');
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
