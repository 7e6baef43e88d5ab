// Reads the chosen files from the disk: one is verified, and several are compared with each other.
import { QedError } from '../../core/base/errors.ts';
import { compareExports } from '../../client/compare-exports.ts';
import { type FileRequest } from '../../client/verify-file.ts';
import { PORTABLE } from '../../core/protocol/proofs/verify.ts';
import { type ExportComparison } from '../../core/verify/saved/exports/compare.ts';
import { startsProof } from '../../core/verify/saved/format.ts';
import { selectTrust } from '../../core/verify/saved/select-trust.ts';
import { type TrustRoot } from '../../core/verify/trust.ts';
import { verifySavedFile, type FileReport } from './verify-file.ts';

/** The page draws and takes input while it waits for each part. */
const PART_BYTES = 512 * 1024;

export interface Progress {
  readonly text: string;
  /** The share of the current file that has been read, from 0 to 1. */
  readonly share: number;
}

interface Options {
  readonly trusts: readonly TrustRoot[];
  readonly request: FileRequest;
  readonly signal: AbortSignal;
  readonly onProgress: (progress: Progress) => void;
}

export type Outcome = { readonly report: FileReport } | { readonly comparison: ExportComparison };

/** Needs at least one file, and a key if there is only one. The newest file comes last. */
export async function checkFiles(files: readonly File[], options: Options): Promise<Outcome> {
  const { trusts, request, signal, onProgress } = options;
  const started = new Set<File>();
  async function* read(file: File): AsyncGenerator<Uint8Array> {
    const isRepeated = started.has(file);
    started.add(file);
    const text = isRepeated
      ? 'Collecting the events to show…'
      : `Verifying file ${started.size} of ${files.length}…`;
    for (let start = 0; start < file.size; start += PART_BYTES) {
      const part = await readPart(file, start);
      signal.throwIfAborted();
      onProgress({ text, share: start / file.size });
      yield part;
    }
  }
  if (files.length > 1) {
    const sources = files.map((file) => ({ name: file.name, read: () => read(file) }));
    return { comparison: await compareExports(sources, { trusts, request }) };
  }
  const file = files[0]!;
  const start = new TextDecoder().decode(await readPart(file, 0));
  // Choosing the wrong file is not a failed verification.
  if (!/qed-(?:proof|evidence)\/|tlog-proof@/.test(start)) {
    throw new QedError('bad-request', `the file ${file.name} is not a qed proof, evidence or export file`, {
      hint: 'A spreadsheet export has no proofs. Export the verifiable file instead. Signed states and the output of a feed can only be compared with the log: use qed verify with --compare URL.',
    });
  }
  const firstLine = start.slice(0, start.indexOf('\n') + 1);
  // Evidence can name its key after the first line.
  const header = startsProof(firstLine) ? firstLine : start;
  const trust = selectTrust(trusts, header, PORTABLE) ?? trusts[0]!;
  return { report: await verifySavedFile(read(file), trust, Date.now(), request) };
}

async function readPart(file: File, start: number): Promise<Uint8Array> {
  try {
    return new Uint8Array(await file.slice(start, start + PART_BYTES).arrayBuffer());
  } catch (cause) {
    throw new QedError('bad-request', `cannot read ${file.name}`, {
      hint: 'It may be a folder, or have been moved or changed. Remove it from the list, and choose the file again.',
      cause,
    });
  }
}
