// Saves proofs: --save writes a file for `qed verify`, --save-tlog-proof writes a C2SP
// tlog-proof.
import { closeSync, openSync, readSync, statSync } from 'node:fs';
import { type Options } from 'yargs';
import { type Membership } from '../../src/client/membership.ts';
import { QedError, reasonOf, usage } from '../../src/base/errors.ts';
import { PROOF_FORMAT } from '../../src/verify/saved/format.ts';
import { TLOG_PROOF_MARK } from '../../src/verify/saved/tlog-proof.ts';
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
  if (flags.save !== undefined) await saveProof(flags.save, await found.save(), context);
  if (tlogPath !== undefined) await saveProof(tlogPath, await found.saveTlogProof(), context);
}

const PROOF_STARTS = [`{"format":"${PROOF_FORMAT}"`, TLOG_PROOF_MARK];
const START_BYTES = 64;

/** A mistaken path must not destroy the user's data, such as the file that was just logged. */
export function checkReplaceable(path: string): void {
  let start: string;
  try {
    start = readStart(path);
  } catch (cause) {
    throw usage(`${path} cannot be written: ${reasonOf(cause)}`, { cause });
  }
  if (start !== '' && !PROOF_STARTS.some((mark) => start.startsWith(mark)))
    throw usage(`${path} exists and is not a saved proof`, {
      hint: 'Choose another path, or remove the file.',
    });
}

/** Empty unless the path is a regular file. */
function readStart(path: string): string {
  if (statSync(path, { throwIfNoEntry: false })?.isFile() !== true) return '';
  const [file, bytes] = [openSync(path, 'r'), Buffer.alloc(START_BYTES)];
  try {
    return bytes.toString('utf8', 0, readSync(file, bytes));
  } finally {
    closeSync(file);
  }
}

export async function saveProof(path: string, text: string, context: ProcessContext): Promise<void> {
  try {
    checkReplaceable(path);
    await writeOutputFile(path, text);
  } catch (cause) {
    throw new QedError('store-failed', `the proof could not be saved to ${path}: ${reasonOf(cause)}`, {
      cause,
    });
  }
  context.err(`Saved the proof to ${path}`);
}
