// Saves proofs: --save writes a file for `qed verify`, --save-tlog-proof writes a C2SP
// tlog-proof.
import { type Options } from 'yargs';
import { type Membership } from '../../src/client/proof-requests.ts';
import { QedError, reasonOf } from '../../src/base/errors.ts';
import { writeOutputFile } from '../cli/output-file.ts';
import { type ProcessContext } from '../cli/process-context.ts';

export const saveOption = {
  save: { type: 'string', describe: 'File to save the proof to, for qed verify' },
} as const satisfies Record<string, Options>;

export const saveOptions = {
  ...saveOption,
  'save-tlog-proof': { type: 'string', describe: 'File to save the proof to, as C2SP tlog-proof' },
} as const satisfies Record<string, Options>;

interface SaveFlags {
  readonly save?: string | undefined;
  readonly 'save-tlog-proof'?: string | undefined;
}

export function wantsProof(flags: SaveFlags): boolean {
  return flags.save !== undefined || flags['save-tlog-proof'] !== undefined;
}

export async function saveMembership(
  flags: SaveFlags,
  found: Membership,
  context: ProcessContext,
): Promise<void> {
  const tlogPath = flags['save-tlog-proof'];
  if (wantsProof(flags) && found.verdict.checks.some(({ name }) => name === 'tenant'))
    context.err('This proof cannot prove the tenant offline. Use add --save-receipt or search --save.');
  if (flags.save !== undefined) saveProof(flags.save, await found.save(), context);
  if (tlogPath !== undefined) saveProof(tlogPath, await found.saveTlogProof(), context);
}

export function saveProof(path: string, text: string, context: ProcessContext): void {
  try {
    writeOutputFile(path, text);
  } catch (cause) {
    throw new QedError('store-failed', `the proof could not be saved to ${path}: ${reasonOf(cause)}`, {
      cause,
    });
  }
  context.err(`Saved the proof to ${path}`);
}
