// Mutates every field of a proof, and reports the mutations without the matching error code.
import {
  jsonMutations,
  ZEROS,
  type JsonMutation,
} from '../../../../testutils/adversarial/forgeries/json-mutations.ts';
import { type Random } from '../../../../testutils/fixtures/random.ts';
import { digestNear, NATIVE, type SignedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { type ErrorCode } from '../../base/errors.ts';
import { type MembershipJson } from './proof.ts';
import { verifyIncremental, verifyMembership, verifySignedSnapshot } from './verify.ts';

const NOTE_CODES: readonly ErrorCode[] = ['note-malformed', 'note-unsigned', 'signature-invalid'];
export const FORM: readonly How[] = ['odd', 'fields', 'spelling', 'type'];
type How = JsonMutation['how'];

/** The acceptable error codes for a mutation, usually one. */
function expectedCodes({ path, how, json }: JsonMutation, original: unknown): readonly ErrorCode[] {
  const [part = '', ...rest] = path.replace(/^signedSnapshot\./, '').split('.');
  if (part === 'checkpoint') return typeof at(json, path) === 'string' ? NOTE_CODES : ['proof-malformed'];
  // Where a proof may contain null, an altered null is well formed, but claims something false.
  const nulled = how === 'type' && at(json, path) === null && isNullable(path);
  if (FORM.includes(how) && !nulled) return ['proof-malformed'];
  if (path.endsWith('.kind') && Number(at(json, path)) > 255) return ['proof-malformed'];
  if (how === 'fill') return ['proof-malformed', 'hyper-mismatch'];
  switch (part) {
    case 'snapshot':
    case 'audit':
      return ['snapshot-mismatch'];
    case 'eventDigest':
    case 'start':
    case 'end':
      return ['query-mismatch'];
    case 'hashes':
      return ['consistency-mismatch'];
    case 'exists':
      return ['proof-malformed'];
    case 'version':
      return nulled ? ['proof-malformed'] : ['hyper-mismatch'];
    case 'hyper':
      // An empty subtree must be encoded as null, not as a hash of zeros.
      if (rest[0] === 'path' && JSON.stringify(json).includes(ZEROS)) return ['proof-malformed'];
      return pathLength(original) === 256 && how === 'list'
        ? ['proof-malformed', 'hyper-mismatch']
        : ['hyper-mismatch'];
    default:
      return nulled ? ['proof-malformed'] : ['history-mismatch'];
  }
}

export function isNullable(path: string): boolean {
  return /^(?:version|entry|history|hyper\.leaf|hyper\.path\.\d+)$/.test(path);
}

export function at(json: unknown, path: string): unknown {
  return path.split('.').reduce<unknown>((value, name) => Reflect.get(Object(value) as object, name), json);
}

function pathLength(json: unknown): unknown {
  return at(json, 'hyper.path.length');
}

/** Returns the mutations that were accepted or rejected with the wrong code, skipping `except`. */
function unexpectedResults(
  json: unknown,
  verify: (json: unknown) => unknown,
  except?: string,
): { wrong: string[]; count: number } {
  verify(json);
  const wrong: string[] = [];
  let count = 0;
  for (const altered of jsonMutations(json)) {
    if (except !== undefined && altered.path.startsWith(except)) continue;
    const code = codeOf(() => verify(altered.json));
    const expected = expectedCodes(altered, json);
    if (!expected.some((one) => one === code)) wrong.push(`${altered.path} ${altered.how}: ${code}`);
    count++;
  }
  return { wrong, count };
}

/**
 * Events that cover every proof shape: first, later, duplicate, and absent with a path that ends in
 * an empty subtree or another leaf.
 */
export function queries(random: Random, digests: readonly Uint8Array[], count: number): Uint8Array[] {
  const requested = Array.from({ length: count }, () => random.pick(digests));
  const absent = [
    random.bytes(32),
    ...requested.map((digest) => digestNear(random, digest, random.below(random.chance(0.5) ? 10 : 256))),
  ];
  return [digests[0]!, digests.at(-1)!, ...requested, ...absent];
}

export function attackMemberships(
  log: SignedLog,
  requested: readonly Uint8Array[],
): { wrong: string[]; kinds: string[] } {
  const kinds = new Set<string>();
  const wrong: string[] = [];
  for (const eventDigest of requested) {
    const membership = log.membership(eventDigest);
    const kind = kindOf(membership);
    const verify = (json: unknown) => verifyMembership(json, { eventDigest }, log.trust, NATIVE);
    // All responses contain the same signed snapshot, so it is mutated only once.
    const found = unexpectedResults(membership, verify, kinds.size > 0 ? 'signedSnapshot.' : undefined);
    wrong.push(...found.wrong.map((text) => `${kind} ${text}`));
    expect(found.count).toBeGreaterThan(kinds.size > 0 ? 100 : 500);
    kinds.add(kind);
  }
  return { wrong, kinds: [...kinds].sort() };
}

function kindOf({ exists, hyper }: MembershipJson): string {
  if (exists) return 'present';
  return hyper.leaf === null ? 'absent, empty place' : 'absent, place of another';
}

/** Mutates the proof between every two snapshots. */
export function attackIncrementals(log: SignedLog): string[] {
  return log.snapshots.flatMap((end, index) =>
    log.snapshots.slice(0, index + 1).flatMap((start) => {
      const proof = log.incremental(start.version, end.version);
      return unexpectedResults(proof, (json) => verifyIncremental(json, { start, end }, NATIVE)).wrong;
    }),
  );
}

export function attackSnapshots(log: SignedLog): string[] {
  const verify = (json: unknown) => verifySignedSnapshot(json, log.trust, NATIVE);
  return log.snapshots.flatMap(({ version }) => unexpectedResults(log.signedSnapshot(version), verify).wrong);
}
