// Verifies the objects in `checkpoints/` of an archive against the audited tree. Under Object Lock
// they outlive a rewrite of everything else, so they expose it without a second party.
//
// A lock protects a version, not a name: whoever writes to the bucket can cover it with a newer
// version or a delete marker. So every version is read, and an audit that cannot list them is
// incomplete.
import { CHECKPOINTS } from '../../../src/server/archive/object-names.ts';
import { type ObjectStore, type ObjectVersion } from '../../../src/server/archive/store/object-store.ts';
import { createConcurrencyLimiter } from '../../../src/core/base/concurrency-limit.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { nativeVerify } from '../../../src/core/crypto/ed25519-node.ts';
import { decodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { openHead, type Head } from '../../../src/core/verify/head.ts';
import { type TrustRoot } from '../../../src/core/verify/trust.ts';
import { errorCheck, type Check } from './check-result.ts';
import { checkExtended, type CompareOptions } from './external-checkpoints.ts';
import { count, dateOf } from './format.ts';
import { cutOf } from '../../../src/core/verify/relate.ts';
import { type Caveat, type UntrustedCause } from '../../../src/core/verify/caveats.ts';

interface StoredCheckpoint extends ObjectVersion {
  readonly head: Head;
  readonly lockedUntil: number | undefined;
}

export interface StoredCheckpoints {
  readonly location: string;
  /** By ascending size. */
  readonly checkpoints: readonly StoredCheckpoint[];
  /** Why there may be more. */
  readonly problems: readonly Check[];
  /** The objects that were read but cannot be compared, for the limits of the verdict. */
  readonly caveats: readonly Caveat[];
}

const name = 'checkpoints';
const CONCURRENCY = 16;
/** More than a century of hourly checkpoints. */
const VERSIONS_MAX = 1_000_000;

/** Call this before reading the audited checkpoint, so that growth cannot look like truncation. */
export async function readStoredCheckpoints(
  store: ObjectStore,
  trust: TrustRoot,
  versionsMax = VERSIONS_MAX,
): Promise<StoredCheckpoints> {
  const problems: Check[] = [];
  const checkpoints: StoredCheckpoint[] = [];
  const unsigned: string[] = [];
  const lost: string[] = [];
  let unreadable: Check | undefined;

  async function read(one: ObjectVersion): Promise<void> {
    const stored = await store.get(one.name, one.version);
    if (!stored) throw new QedError('not-found', `it is listed by ${store.name}, but missing`);
    const head = openStored(stored.bytes, trust);
    if (!head) unsigned.push(one.name);
    else if (cutOf(trust, head)) lost.push(one.name);
    else checkpoints.push({ ...one, head, lockedUntil: stored.lockedUntil });
  }

  const limiter = createConcurrencyLimiter(CONCURRENCY);
  // Continues after an error, so that one object cannot hide a fork in another.
  for (const one of await listVersions(store, versionsMax, problems))
    await limiter.run(() =>
      read(one).catch((error: unknown) => {
        const check = incomplete(error, describe(one));
        unreadable ??= check;
      }),
    );
  await limiter.end();

  return {
    location: store.name,
    checkpoints: checkpoints.sort((a, b) => a.head.size - b.head.size),
    problems: unreadable ? [...problems, unreadable] : problems,
    caveats: [
      // A locked version cannot be corrupted, and a locked stray object must not block all audits.
      ...summarize(unsigned, store.name, 'unsigned'),
      ...summarize(lost, store.name, 'cut'),
    ],
  };
}

function summarize(names: readonly string[], location: string, cause: UntrustedCause): Caveat[] {
  const [first] = names.toSorted();
  return first === undefined
    ? []
    : [{ code: 'archived-checkpoints', cause, count: names.length, first, location }];
}

/** `time` decides which locks have expired. */
export async function compareStoredCheckpoints(
  { location, checkpoints, problems, caveats }: StoredCheckpoints,
  options: CompareOptions,
  time: number,
): Promise<{ readonly checks: readonly Check[]; readonly caveats: readonly Caveat[] }> {
  const included: StoredCheckpoint[] = [];
  /** The objects that a thief may have left. Nobody can delete them, so they block no audit. */
  const revoked: string[] = [];
  let lost = 0;
  let finding: Check | undefined;
  for (const one of checkpoints) {
    const problem = await checkExtended(name, `${describe(one)} in ${location}`, one.head, options);
    if (!problem) included.push(one);
    else if (problem.code === 'key-revoked') revoked.push(one.name);
    else if (problem.code === 'block-damaged') lost += 1;
    else finding = problem;
    // After any other problem, a later checkpoint may still prove a fork.
    if (finding?.status === 'failed') break;
  }
  if (lost > 0) {
    const message = `${count(lost, 'checkpoint')} in ${location} cannot be compared with lost versions.`;
    finding ??= { name, status: 'incomplete', code: 'block-damaged', message };
  }
  const checks = finding ? [...problems, finding] : [...problems];
  if (checks.length === 0 && included.length > 0) {
    const message = `The audited history includes ${count(included.length, 'checkpoint')} stored in ${location}. ${describeLocks(included, time)}`;
    checks.push({ name, status: 'verified', message });
  }
  return { checks, caveats: [...caveats, ...summarize(revoked, location, 'revoked')] };
}

/** The dates come from the store. They expose a log that was written anew to an empty location. */
function describeLocks(checkpoints: readonly StoredCheckpoint[], time: number): string {
  const locked = checkpoints.filter(({ lockedUntil = 0 }) => lockedUntil > time);
  if (locked.length === 0) return 'The store shows no lock on them.';
  const times = locked.flatMap(({ storedAt }) => storedAt ?? []).sort((a, b) => a - b);
  const dates = times.length === 0 ? '' : `, written from ${dateOf(times[0]!)} to ${dateOf(times.at(-1)!)}`;
  return `Object Lock protects ${locked.length.toLocaleString('en-US')}${dates}, covering ${count(locked.at(-1)!.head.size, 'entry')}.`;
}

/** Falls back to the current objects, which can still prove a fork. */
async function listVersions(store: ObjectStore, max: number, problems: Check[]): Promise<ObjectVersion[]> {
  const listed: ObjectVersion[] = [];
  function add(one: ObjectVersion): void {
    if (listed.push(one) > max)
      throw new QedError('store-failed', `there are more than ${count(max, 'object')}`);
  }
  try {
    if (store.listVersions) {
      for await (const one of store.listVersions(CHECKPOINTS)) add(one);
      return listed;
    }
  } catch (error) {
    problems.push(incomplete(error, `Overwritten and deleted checkpoints of ${store.name} were not checked`));
  }
  try {
    for await (const current of store.list(CHECKPOINTS)) add({ name: current });
  } catch (error) {
    problems.push(incomplete(error, `The checkpoints of ${store.name} were not checked`));
  }
  return listed;
}

function openStored(bytes: Uint8Array, trust: TrustRoot): Head | undefined {
  try {
    return openHead(trust, decodeUtf8(bytes) ?? '', 'stored', nativeVerify);
  } catch (error) {
    if (error instanceof QedError && error.kind !== 'bug') return undefined;
    throw error;
  }
}

function describe({ name: object, version }: ObjectVersion): string {
  return version === undefined ? object : `${object} (version ${version})`;
}

function incomplete(error: unknown, subject: string): Check {
  return { ...errorCheck(name, error, subject), status: 'incomplete' };
}
