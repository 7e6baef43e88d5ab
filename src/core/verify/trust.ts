// The trust file: a C2SP policy with two more keywords. A bare vkey is also a trust file.
//
//   log  <vkey> [<url>]                   the current key, exactly once
//   next <vkey>                           an optional standby key
//   past <vkey> <size> <root> [revoked]   an earlier key and the tree that it left, newest first
//
// The file travels out of band. Verifiers never write it, and never learn a key from the log.
import { QedError } from '../base/errors.ts';
import { fieldOf } from '../base/json.ts';
import { decodeBase64, decodeDecimal, encodeBase64, equalBytes } from '../crypto/encoding.ts';
import { DIGEST_BYTES } from '../crypto/hash.ts';
import { checkCovers, parsePolicy, type Policy } from '../crypto/policy.ts';
import { formatVkey, LOG_KEY, parseVkey, type Verifier } from '../crypto/vkey.ts';
import { checkTrust, type Trust } from '../protocol/proofs/verify.ts';

export interface TreeHead {
  readonly size: number;
  readonly root: Uint8Array;
}

export interface PastKey extends TreeHead {
  readonly verifier: Verifier;
  readonly isRevoked: boolean;
}

export interface TrustRoot {
  readonly log: Verifier;
  readonly next: Verifier | undefined;
  readonly past: readonly PastKey[];
  /** The witnesses that must cosign. Undefined if none is listed. */
  readonly policy: Policy | undefined;
}

/** The text of a trust file, a vkey, the result of `parseTrust`, or one key and its policy. */
export type TrustInput = string | TrustRoot | Trust;

/** Validates and copies what a caller of the SDK has passed. */
export function toTrustRoot(input: TrustInput): TrustRoot {
  if (typeof input === 'string') {
    if (!looksLikePath(input)) return parseTrust(restoreNewline(input));
    throw new QedError(
      'option-malformed',
      'trust looks like a path, but must be a vkey or the text of a trust file',
      {
        hint: "Read the file, and pass its text: readFileSync(path, 'utf8').",
      },
    );
  }
  if (!Array.isArray(fieldOf(input, 'past'))) return trustKey(checkTrust(input).log, input.policy);
  const { next, past, ...current } = input as TrustRoot;
  return checked({ ...checkTrust(current), policy: current.policy, next, past: [...past] });
}

/**
 * Adds the last newline, which environment variables often lose, unless the last line could be the
 * start of a stricter one (spec.md, "Trust files"). The parser then rejects the text.
 */
function restoreNewline(text: string): string {
  const lines = text.split('\n').map((line): readonly string[] => line.match(/[^ \t]+/g) ?? []);
  const [keyword, name = '', ...rest] = lines.at(-1)!;
  const definesLonger = ([kind, other = '']: readonly string[]): boolean =>
    (kind === 'witness' || kind === 'group') && other !== name && other.startsWith(name);
  const mayBeCut =
    keyword === 'past' ? !rest.includes('revoked') : keyword === 'quorum' && lines.some(definesLonger);
  return mayBeCut || text.endsWith('\n') ? text : `${text}\n`;
}

/** Every vkey has plus signs, and so has every trust file. */
function looksLikePath(text: string): boolean {
  return /[./\\]/.test(text) && !/[+\n]/.test(text);
}

/** Trusts a single key. */
export function trustKey(log: Verifier, policy?: Policy): TrustRoot {
  return checked({ log, next: undefined, past: [], policy });
}

/** Parses the text of a trust file, or a vkey. Throws if it is malformed. */
export function parseTrust(text: string): TrustRoot {
  if (!/\s/.test(text.trim())) return trustKey(parseVkey(text.trim()));
  const next: Verifier[] = [];
  const past: PastKey[] = [];
  const { logs, ...policy } = parsePolicy(text, {
    next([vkey, ...more]) {
      if (vkey === undefined || more.length > 0) throw new QedError('option-malformed', 'expected one vkey');
      next.push(parseVkey(vkey));
    },
    past: (words) => void past.push(parsePast(words)),
  });
  if (logs.length !== 1) throw malformed('it needs exactly one log line');
  if (next.length > 1) throw malformed('it has more than one next line');
  return checked({
    log: logs[0]!.verifier,
    next: next[0],
    past,
    policy: policy.witnesses.length > 0 ? { ...policy, logs: [] } : undefined,
  });
}

function parsePast([vkey = '', decimal = '', base64 = '', ...flags]: readonly string[]): PastKey {
  const size = decodeDecimal(decimal);
  const root = decodeBase64(base64);
  const isRevoked = flags.join(' ') === 'revoked';
  if (size === undefined || root?.length !== DIGEST_BYTES || (flags.length > 0 && !isRevoked))
    throw new QedError('option-malformed', 'expected a vkey, a size, a base64 root and optionally "revoked"');
  return Object.freeze({ verifier: parseVkey(vkey), size, root, isRevoked });
}

/** All listed keys, newest first. */
export function keysOf({ log, next, past }: TrustRoot): readonly Verifier[] {
  return [...(next ? [next] : []), log, ...past.map(({ verifier }) => verifier)];
}

function checked(trust: TrustRoot): TrustRoot {
  const { next, past, policy } = trust;
  checkCovers(policy, trust.log);
  const keys = keysOf(trust);
  for (const [at, { name, type, publicKey }] of keys.entries()) {
    if (type !== LOG_KEY)
      throw new QedError('key-malformed', `${name} is the vkey of a cosigner, not of a log`);
    if (keys.slice(0, at).some((other) => other.name === name || equalBytes(other.publicKey, publicKey)))
      throw malformed(`the origin or public key of ${name} is listed twice`);
  }
  if (past.some(({ size }, at) => size < (past[at + 1]?.size ?? 0)))
    throw malformed('past lines must be ordered by size, largest first');
  // With a standby key, witnesses would cosign two histories under two origins.
  if (next && policy && policy.quorum.kind !== 'none') throw malformed('a next line requires "quorum none"');
  return Object.freeze({ ...trust, past: Object.freeze(past) });
}

/**
 * The trust file after the log has continued at `cut` under `key`. Witnesses, quorum and comments
 * are kept. Throws if the key or its origin has been used before.
 */
export function continueTrust(text: string, key: Verifier, cut: TreeHead, isRevoked: boolean): string {
  const { log, past } = parseTrust(text);
  const pastLines = [{ ...cut, verifier: log, isRevoked }, ...past].map((line) => {
    const { size, root } = line.size > cut.size ? cut : line;
    return `past ${formatVkey(line.verifier)} ${size} ${encodeBase64(root)}${line.isRevoked ? ' revoked' : ''}\n`;
  });
  const continued = `log ${formatVkey(key)}\n${pastLines.join('')}${withoutKeys(text)}`;
  parseTrust(continued);
  return continued;
}

/** A trust file for this key alone, with the witnesses and quorum of `text`. */
export function narrowTrust(text: string, key: Verifier): string {
  return `log ${formatVkey(key)}\n${withoutKeys(text)}`;
}

function withoutKeys(text: string): string {
  return /\s/.test(text.trim()) ? text.replace(/^[ \t]*(?:log|next|past)[ \t].*\n/gm, '') : 'quorum none\n';
}

function malformed(reason: string): QedError {
  return new QedError('option-malformed', `invalid trust file: ${reason}`);
}
