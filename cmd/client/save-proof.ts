// Saves proofs: --save writes a file for `qed verify`, --save-tlog-proof writes a C2SP
// tlog-proof.
import { statSync, type Stats } from 'node:fs';
import { resolve } from 'node:path';
import { type Options } from 'yargs';
import { type Membership } from '../../src/client/membership.ts';
import { QedError, reasonOf, usage } from '../../src/core/base/errors.ts';
import { writeOutputFile, writeOutputParts } from '../cli/output-file.ts';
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
  readonly 'save-receipt'?: string | undefined;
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

/**
 * Refuses to save over a file: an earlier proof may be the only evidence of a rewritten log.
 * Commands call this first, so that a refusal has added or erased nothing.
 */
export function checkSavePaths(flags: SaveFlags): void {
  const paths = [flags.save, flags['save-tlog-proof'], flags['save-receipt']].filter(
    (path) => path !== undefined,
  );
  paths.forEach(checkUnused);
  if (new Set(paths.map((path) => resolve(path))).size < paths.length)
    throw usage('two proofs cannot be saved to one file', { hint: 'Give each a name of its own.' });
}

/** An empty file, a pipe or a device has no content to lose. */
function checkUnused(path: string): void {
  let stat: Stats | undefined;
  try {
    stat = statSync(path, { throwIfNoEntry: false });
  } catch (cause) {
    throw usage(`${path} cannot be written: ${reasonOf(cause)}`, { cause });
  }
  if (stat?.isFile() && stat.size > 0)
    throw usage(`${path} already exists`, {
      hint: 'Save under another name. Keep earlier proofs and exports: they can show that a log was rewritten.',
    });
}

/** Streams a proof to the file of --save, unless another command has written that meanwhile. */
export function saveProofParts(path: string, parts: AsyncIterable<string>): Promise<void> {
  async function* checked(): AsyncGenerator<string> {
    yield* parts;
    checkUnused(path);
  }
  return writeOutputParts(path, '--save', checked());
}

export async function saveProof(path: string, text: string, context: ProcessContext): Promise<void> {
  try {
    checkUnused(path);
    await writeOutputFile(path, text);
  } catch (cause) {
    throw new QedError('store-failed', `the proof could not be saved to ${path}: ${reasonOf(cause)}`, {
      cause,
    });
  }
  context.err(`Saved the proof to ${path}`);
}
