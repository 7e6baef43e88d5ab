// The --trust flag of every verifying command.
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { parseTrust, type TrustRoot } from '../../src/core/verify/trust.ts';
import { readText, usage } from './flags.ts';

/** Declare it as `trust: trustOption`. */
export const trustOption = {
  alias: 'vkey',
  type: 'string',
  describe: "The log's vkey, or its trust file or .pub file, as a path or as text",
} as const;

/** The flags of every command that compares a history with the stored head. */
export const headOptions = {
  heads: {
    type: 'string',
    describe: 'File of the latest verified heads; requires --trust',
    defaultDescription: '~/.config/qed/heads.json',
  },
  forget: { type: 'boolean', default: false, describe: 'First clear the stored head of this log' },
} as const;

export const TRUST_HINT =
  'Get the trust file or vkey, such as example.org/audit+1a2b3c4d+AbCd…, from the log operator and pass it with --trust.';

/** `given` is a vkey, the text of a trust file, or the path of a file with either. */
export function readTrustText(given: string, flag = '--trust'): string {
  // Checked first, because the other errors quote `given`, which would print a private key.
  if (given.includes('-----BEGIN'))
    throw usage(`${flag}: the text is a PEM key or certificate, not a vkey`, { hint: TRUST_HINT });
  // A trust file has at least two lines. `$(cat FILE)` drops its final newline.
  if (given.includes('\n')) return `${given.trimEnd()}\n`;
  // File names may contain plus signs too; the vkey interpretation takes precedence.
  if (/^[^+\s]+\+[0-9a-f]{8}\+/.test(given)) return given;
  const text = readText(given, flag, TRUST_HINT);
  if (text.startsWith('-----BEGIN'))
    throw usage(`${flag}: ${given} is a PEM key or certificate, not a vkey`, { hint: TRUST_HINT });
  if (text.trim() !== '') return text;
  throw usage(`${flag}: ${given} is empty`, {
    hint: 'Do not redirect output to this file. A recovered node has a copy: trust.txt in its data directory.',
  });
}

export function readTrust(given: string, flag = '--trust'): TrustRoot {
  const text = readTrustText(given, flag);
  try {
    return parseTrust(text);
  } catch (cause) {
    throw usage(`${flag}: ${reasonOf(cause)}`, {
      cause,
      hint: cause instanceof QedError ? cause.hint : undefined,
    });
  }
}
