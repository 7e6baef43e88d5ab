// Writes the file of --evidence, without replacing other evidence.
import { readFile, stat } from 'node:fs/promises';
import { reasonOf } from '../../src/core/base/errors.ts';
import { shellQuote } from '../../src/core/crypto/private-key.ts';
import { formatJson } from '../cli/command.ts';
import { SHARED_MODE, writeOutputFile } from '../cli/output-file.ts';
import { type ProcessContext } from '../cli/process-context.ts';

export const EVIDENCE_PATH = 'qed-evidence.json';

/** Returns the path, or undefined after printing evidence that cannot be written. */
export async function writeEvidence(
  first: string,
  evidence: unknown,
  context: ProcessContext,
): Promise<string | undefined> {
  const text = formatJson(evidence);
  const path = await evidencePath(first, text);
  try {
    await writeOutputFile(path, `${text}\n`, SHARED_MODE);
    return path;
  } catch (cause) {
    context.err(`qed: error: --evidence: ${path} cannot be written: ${reasonOf(cause)}`);
    // The log may never serve it again.
    context.err(text);
    return undefined;
  }
}

export function describeEvidence(path: string, trust: string): string {
  return `Evidence is in ${path}. To check it: qed verify ${shellQuote(path)} --trust ${shellQuote(trust)}`;
}

/** The first of FILE.json, FILE-2.json and so on that holds no other evidence. */
async function evidencePath(first: string, text: string): Promise<string> {
  for (let number = 1; ; number++) {
    const path = number === 1 ? first : first.replace(/(\.json)?$/, `-${number}.json`);
    if (!(await hasContent(path))) return path;
    if ((await readFile(path, 'utf8').catch(() => '')).trimEnd() === text.trimEnd()) return path;
  }
}

export async function hasContent(path: string): Promise<boolean> {
  const file = await stat(path).catch(() => undefined);
  return file?.isFile() === true && file.size > 0;
}
