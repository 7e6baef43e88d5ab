// Witness policies (C2SP tlog-policy) define the cosignatures that a checkpoint requires.
//
//   log <vkey> [<url>]                        a log that the policy is for
//   witness <name> <vkey> [<url>]             a cosigner; the name is used only in this file
//   group <name> <all|any|k> <name>…          satisfied by that many of its members
//   quorum <name|none>                        exactly once: the required witness or group
//
// Tokens are separated by spaces and tabs; # starts a comment line. Names are defined before use
// and belong to at most one group, so the quorum is a tree and no witness counts twice.
//
// Browser-compatible.
import { QedError, usage } from '../base/errors.ts';
import { openCosignatures, type Cosignature } from './checkpoint.ts';
import { portableVerify, type Verify } from './ed25519.ts';
import { decodeDecimal, equalBytes, isUnicode } from './encoding.ts';
import { loadMlDsa } from './ml-dsa.ts';
import {
  COSIGNER_KEY,
  formatVkey,
  isSameKey,
  LOG_KEY,
  ML_DSA_COSIGNER_KEY,
  parseVkey,
  type KeyType,
  type Verifier,
} from './vkey.ts';

export interface Policy {
  /** The logs that the policy names. Empty if the log's vkey is configured separately. */
  readonly logs: readonly PolicyKey[];
  readonly witnesses: readonly PolicyKey[];
  readonly quorum: Quorum;
}

export interface PolicyKey {
  readonly verifier: Verifier;
  readonly url: string | undefined;
}

export type Quorum =
  | { readonly kind: 'none' }
  | { readonly kind: 'witness'; readonly verifier: Verifier }
  | { readonly kind: 'group'; readonly threshold: number; readonly members: readonly Quorum[] };

const POLICY_CHARS_MAX = 256 * 1024;
/**
 * Maximum number of keys in a policy. A note carries at most 100 signatures, so more keys could
 * never cosign it.
 */
const KEYS_MAX = 100;
const GROUPS_MAX = 100;

/** Parsers for the lines of a format that extends policies, by keyword. */
type Extensions = Readonly<Record<string, (words: readonly string[]) => void>>;

/** Parses a witness policy, which says who must cosign a snapshot. Throws if it is malformed. */
export function parsePolicy(text: string, extensions: Extensions = {}): Policy {
  if (text.length > POLICY_CHARS_MAX) throw malformed(`it has more than ${POLICY_CHARS_MAX} characters`);
  // Tab and newline are the only control characters. A string with a lone surrogate is not text.
  // eslint-disable-next-line no-control-regex -- the expression looks for control characters
  if (!isUnicode(text) || /[\x00-\x08\x0b-\x1f\x7f]/.test(text))
    throw malformed('it contains control characters');
  // A truncated last line could weaken the policy.
  if (!text.endsWith('\n')) {
    throw malformed(
      'its last line has no newline',
      'The file may be truncated. If it is complete, add a final newline.',
    );
  }
  const parser = new PolicyParser();
  for (const [at, line] of text.slice(0, -1).split('\n').entries()) {
    const [keyword, ...words] = line.split(/[ \t]+/).filter((word) => word !== '');
    if (keyword === undefined || keyword.startsWith('#')) continue;
    try {
      if (Object.hasOwn(extensions, keyword)) extensions[keyword]!(words);
      else parser.parseLine(keyword, words);
    } catch (error) {
      if (!(error instanceof QedError)) throw error;
      throw malformed(`line ${at + 1}: ${error.message}`, error.hint);
    }
  }
  return parser.finish();
}

/** Accumulates definitions during parsing. */
class PolicyParser {
  readonly #logs: PolicyKey[] = [];
  readonly #witnesses: PolicyKey[] = [];
  readonly #names = new Map<string, Quorum>();
  readonly #members = new Set<string>();
  #groups = 0;
  #quorum: Quorum | undefined;

  parseLine(keyword: string, words: readonly string[]): void {
    if (keyword === 'log') this.#parseKey(this.#logs, [LOG_KEY], words);
    else if (keyword === 'witness') this.#parseWitness(words);
    else if (keyword === 'group') this.#parseGroup(words);
    else if (keyword === 'quorum') this.#parseQuorum(words);
    else throw usage(`unknown keyword ${quoted(keyword)}: expected log, witness, group or quorum`);
  }

  finish(): Policy {
    if (this.#quorum === undefined) throw malformed('it has no quorum line');
    return { logs: this.#logs, witnesses: this.#witnesses, quorum: this.#quorum };
  }

  #parseKey(keys: PolicyKey[], types: readonly KeyType[], [vkey, url, ...more]: readonly string[]): Verifier {
    if (vkey === undefined || more.length > 0) throw usage('expected a vkey and an optional URL');
    const verifier = parseVkey(vkey);
    if (!types.includes(verifier.type))
      throw usage(`the key of ${quoted(verifier.name)} has the wrong key type`);
    checkNewKey(keys, verifier);
    if (keys.length >= KEYS_MAX) throw usage(`there are more than ${KEYS_MAX} keys`);
    keys.push({ verifier, url });
    return verifier;
  }

  #parseWitness([name, ...words]: readonly string[]): void {
    const free = this.#freeName(name);
    const verifier = this.#parseKey(this.#witnesses, [COSIGNER_KEY, ML_DSA_COSIGNER_KEY], words);
    this.#names.set(free, { kind: 'witness', verifier });
  }

  #parseGroup([name, count, ...names]: readonly string[]): void {
    const free = this.#freeName(name);
    const threshold = thresholdOf(count, names.length);
    if (++this.#groups > GROUPS_MAX) throw usage(`there are more than ${GROUPS_MAX} groups`);
    const members = names.map((member) => {
      if (this.#members.has(member)) throw usage(`${quoted(member)} already belongs to a group`);
      this.#members.add(member);
      return this.#resolve(member);
    });
    this.#names.set(free, { kind: 'group', threshold, members });
  }

  #parseQuorum([name, ...more]: readonly string[]): void {
    if (this.#quorum !== undefined) throw usage('duplicate quorum line');
    if (name === undefined || more.length > 0) throw usage('expected exactly one quorum name');
    this.#quorum = name === NONE ? { kind: 'none' } : this.#resolve(name);
  }

  #freeName(name: string | undefined): string {
    if (name === undefined) throw usage('missing name');
    if (name === NONE || this.#names.has(name)) throw usage(`the name ${quoted(name)} is taken`);
    return name;
  }

  #resolve(name: string): Quorum {
    const found = this.#names.get(name);
    if (found === undefined) throw usage(`${quoted(name)} must be defined before use`);
    return found;
  }
}

const NONE = 'none';

/**
 * Throws if the public key is already listed. One key under two names would count twice, and an
 * Ed25519 signature does not even cover the name.
 */
function checkNewKey(earlier: readonly PolicyKey[], { name, publicKey }: Verifier): void {
  if (earlier.some(({ verifier }) => equalBytes(verifier.publicKey, publicKey)))
    throw new QedError('key-malformed', `duplicate key for ${quoted(name)}`, {
      hint: 'List each public key once.',
    });
}

function thresholdOf(count: string | undefined, members: number): number {
  const given = count === 'all' ? members : count === 'any' ? 1 : decodeDecimal(count ?? '');
  if (given !== undefined && given >= 1 && given <= members) return given;
  throw usage(`invalid threshold ${quoted(count ?? '')} for a group of ${members}`);
}

/** A policy that requires any `threshold` of the cosigners, whose public keys must differ. */
export function thresholdPolicy(cosigners: readonly Verifier[], threshold: number): Policy {
  const members = cosigners.map((verifier) => ({ kind: 'witness', verifier }) as const);
  const isGroup = Number.isInteger(threshold) && threshold >= 1 && threshold <= members.length;
  if (!isGroup && threshold !== 0) {
    throw new QedError(
      'bad-request',
      `invalid threshold ${String(threshold)} for ${members.length} cosigners`,
    );
  }
  const witnesses = cosigners.map((verifier) => ({ verifier, url: undefined }));
  cosigners.forEach((verifier, i) => checkNewKey(witnesses.slice(0, i), verifier));
  return {
    logs: [],
    witnesses,
    quorum: isGroup ? { kind: 'group', threshold, members } : { kind: 'none' },
  };
}

/**
 * The quorum size that prevents a split view with up to `faulty` Byzantine nodes. Any two quorums
 * must share an honest node. Quorums of size q overlap in at least 2q - nodes members, which must
 * exceed `faulty`.
 */
export function quorumSize(nodes: number, faulty: number): number {
  if (Number.isSafeInteger(faulty) && faulty >= 0 && faulty < nodes)
    return Math.floor((nodes + faulty) / 2) + 1;
  throw new QedError('option-malformed', `no quorum of ${nodes} nodes tolerates ${faulty} Byzantine nodes`);
}

/** Formats a policy file that requires `quorumSize` of these nodes. */
export function formatNodesPolicy(log: Verifier, nodes: readonly Verifier[], faulty: number): string {
  const size = quorumSize(nodes.length, faulty);
  return `# Nodes: ${nodes.length}. Byzantine nodes tolerated: ${faulty}. Cosignatures required: ${size}.
# Unavailable nodes tolerated: ${nodes.length - size}.
log ${formatVkey(log)}

${nodes.map((node) => `witness ${node.name} ${formatVkey(node)}\n`).join('')}
group nodes ${size} ${nodes.map(({ name }) => name).join(' ')}
quorum nodes
`;
}

/** True if the policy applies to this log: it lists the log's vkey, or lists no logs. */
export function coversLog({ logs }: Policy, log: Verifier): boolean {
  return logs.length === 0 || logs.some(({ verifier }) => isSameKey(log, verifier));
}

export function checkCovers(policy: Policy | undefined, log: Verifier): void {
  if (policy && !coversLog(policy, log))
    throw new QedError('vkey-unknown', `the policy does not cover the log ${formatVkey(log)}`, {
      hint: 'Trust the vkey in its `log` line. If the log does not sign with that key, contact its operator.',
    });
}

/**
 * Throws unless the policy has been parsed. JavaScript callers are not type-checked, and an empty
 * string would disable the policy.
 */
export function checkParsed(policy: Policy): void {
  if (typeof policy !== 'object' || (policy as Partial<Policy> | null)?.quorum === undefined)
    throw new QedError('bad-request', 'a policy must be the result of parsePolicy');
}

/**
 * Loads the signature algorithms that the policy's keys need. Outside Node, a synchronous check of
 * an ML-DSA-44 cosignature throws until this has resolved.
 */
export async function loadAlgorithms(policy: Policy | undefined): Promise<void> {
  if (policy?.witnesses.some(({ verifier }) => verifier.type === ML_DSA_COSIGNER_KEY)) await loadMlDsa();
}

export interface QuorumResult {
  /** The cosignatures of witnesses that the policy names. */
  readonly cosignatures: readonly Cosignature[];
  /** When the quorum cosigned, in Unix seconds. Null if the policy requires no witnesses. */
  readonly quorumTime: number | null;
}

/**
 * Throws if the quorum has not cosigned the note. Does not check the log's own signature:
 * `openCheckpoint` does.
 */
export function checkPolicy(
  note: string | Uint8Array,
  policy: Policy,
  verify: Verify = portableVerify,
): QuorumResult {
  const cosignatures = openCosignatures(
    note,
    policy.witnesses.map(({ verifier }) => verifier),
    verify,
  );
  if (policy.quorum.kind === 'none') return { cosignatures, quorumTime: null };
  const time = quorumTime(policy.quorum, cosignatures);
  if (time !== undefined) return { cosignatures, quorumTime: time };
  const found = cosignatures.map(({ name }) => name).join(', ');
  throw new QedError(
    'cosignatures-missing',
    `witness quorum not met: ${found === '' ? 'no cosignatures' : `cosigned only by ${found}`}`,
  );
}

/**
 * The quorum's timestamp: for a group with threshold k, that of its k-th most recent member.
 * Undefined if the quorum is not met.
 */
export function quorumTime(quorum: Quorum, cosignatures: readonly Cosignature[]): number | undefined {
  switch (quorum.kind) {
    case 'none':
      return undefined;
    case 'witness': {
      const { name, id } = quorum.verifier;
      return cosignatures.find((one) => one.name === name && one.id === id)?.time;
    }
    case 'group': {
      const times = quorum.members.map((member) => quorumTime(member, cosignatures));
      return times.filter((time) => time !== undefined).toSorted((a, b) => b - a)[quorum.threshold - 1];
    }
  }
}

function quoted(word: string): string {
  return JSON.stringify(word.slice(0, 80));
}

function malformed(reason: string, hint?: string): QedError {
  return new QedError('option-malformed', `invalid policy: ${reason}`, { hint });
}

/** When the quorum cosigned the note, in Unix seconds. Undefined if it has no valid quorum. */
export function quorumTimeOf(note: string | Uint8Array, policy: Policy, verify: Verify): number | undefined {
  try {
    return checkPolicy(note, policy, verify).quorumTime ?? undefined;
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    if (error.kind === 'verification' || error.code === 'cosignatures-missing') return undefined;
    throw error;
  }
}
