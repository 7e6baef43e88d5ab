// --confirm-with: lets a command that verifies offline prove checkpoints of a retired key.
import { confirmRetired } from '../../src/crypto/retired-key.ts';
import { type Verifier } from '../../src/crypto/vkey.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { openFiles, locationOptions, type LocationFlags } from './locations.ts';

/** For commands that verify only the signatures of stored snapshots. */
export const NOT_CHECKED =
  'Not checked: that snapshots of different sizes belong to one history; that none is missing; cosignatures.';

export const confirmOptions = {
  'confirm-with': {
    type: 'string',
    describe: 'Node URL or archive that proves checkpoints signed by a retired key',
  },
  ...locationOptions,
} as const;

export interface ConfirmFlags extends LocationFlags {
  readonly 'confirm-with'?: string | undefined;
}

export async function verifyConfirmed<Result>(
  flags: ConfirmFlags,
  log: Verifier,
  verify: (log: Verifier) => Result | Promise<Result>,
  network?: ProcessContext['network'],
): Promise<Result> {
  const source = flags['confirm-with'];
  if (source === undefined) return confirmRetired(log, undefined, verify);
  const { requireCurrentRoots } = await import('../../src/archive/retired-key.ts');
  const { resolveCurrentKey } = await import('../../src/archive/rotations.ts');
  const files = await openFiles(source, '--confirm-with', flags, network);
  try {
    const current = await resolveCurrentKey(files, log);
    return await confirmRetired(current, await requireCurrentRoots(files, current), verify);
  } finally {
    await files.close();
  }
}
