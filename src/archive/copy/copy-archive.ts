// Copies an archive to a backup, which may be the last copy of the log. Neither damage to the
// source nor the log key may empty it: only logged erasures and expiry remove payloads.
//
// A run uploads the missing objects, verifies them as the destination returns them, and only then
// replaces the manifest and deletes objects. A run that fails leaves the previous copy intact.
import { createConcurrencyLimiter } from '../../base/concurrency-limit.ts';
import { QedError, reasonOf } from '../../base/errors.ts';
import { nativeVerify } from '../../crypto/ed25519-node.ts';
import { decodeUtf8, equalBytes } from '../../crypto/encoding.ts';
import { nativeHash as hash } from '../../crypto/hash-node.ts';
import { type CheckHistory } from '../../replay/stored-head.ts';
import { openTree, type Tree } from '../../replay/tile-reader.ts';
import { corruptFile, type Files } from '../../storage/archive-files.ts';
import { openHead } from '../../verify/head.ts';
import { keysOf, type TreeHead, type TrustRoot } from '../../verify/trust.ts';
import { type CopyResult } from '../copy-verdict.ts';
import { matchesRef, objectsOf, type ObjectRef } from '../manifest.ts';
import { CHECKPOINTS, MANIFEST, parseCheckpointName, parseObjectName } from '../object-names.ts';
import { archiveFiles, mayBeOutdated } from '../open-archive.ts';
import { lockCheckpoint } from '../publish/lock-checkpoint.ts';
import { type LockClass, type ObjectStore } from '../store/object-store.ts';
import { openDestination, openSignedArchive, type Destination, type SignedArchive } from './destination.ts';
import { verifyCopy } from './verify-copy.ts';

export interface CopyOptions {
  readonly from: ObjectStore;
  readonly to: ObjectStore;
  readonly trust: TrustRoot;
  /** The copier's own clock, which decides what has expired. */
  readonly now: () => number;
  /** Rejects the history of the source, by throwing, before anything is written. */
  readonly checkHistory?: CheckHistory | undefined;
  readonly onProgress?: (events: number, of: number) => void;
}

export interface Copied extends CopyResult {
  readonly checkpoint: string;
  readonly objects: { readonly copied: number; readonly deleted: number; readonly locked: number };
  /** Corrupt objects in `checkpoints/`, which a restore from the manifest does not need. */
  readonly skipped: readonly string[];
}

interface Run extends CopyOptions {
  readonly destination: Destination;
  /** The hashes of the objects that the destination is known to have. */
  readonly present: Map<string, Uint8Array>;
}

const CONCURRENCY = 8;
const ATTEMPTS_MAX = 20;

export async function copyArchive(options: CopyOptions): Promise<Copied> {
  const destination = await openDestination(options.to, options.trust);
  const kept = await completeObjects(destination);
  const run = { ...options, destination, present: new Map(kept.map(({ name, sha256 }) => [name, sha256])) };
  const archive = await transferNewest(run);

  // Payloads that await a purge must not be hidden from verification.
  const files = archiveFiles(options.to, { ...archive, purged: archive.size });
  const tree = await treeOf(files, archive, options.trust);
  const { mark, payloads } = await verifyCopy({
    ...run,
    archive,
    source: { ...files.readers(), hash, tree },
  });
  const skipped = await copyCheckpoints(run, tree);
  await destination.commit(archive.stored.bytes, mark);
  const objects = { copied: run.present.size - kept.length, ...(await sweep(run, archive)) };
  await lockCheckpoint(options.to, archive.checkpoint, archive.key);
  return {
    from: destination.mark.size,
    size: archive.size,
    checkpoint: archive.checkpoint,
    payloads,
    objects,
    skipped,
  };
}

/** Checks only lengths, because hashing would read the whole backup on every run. */
async function completeObjects({ store, archive }: Destination): Promise<ObjectRef[]> {
  const complete: ObjectRef[] = [];
  const limiter = createConcurrencyLimiter(CONCURRENCY);
  for (const object of archive ? referencesOf(archive) : [])
    await limiter.run(async () => {
      if ((await store.getRange(object.name, object.length - 1, 2))?.length === 1) complete.push(object);
    });
  await limiter.end();
  return complete;
}

/** A live source deletes what it replaces, so only a failure under its newest manifest counts. */
async function transferNewest(run: Run): Promise<SignedArchive> {
  const { from, trust, destination } = run;
  let prepared: Promise<void> | undefined;
  let stored = await from.get(MANIFEST);
  for (let attempt = 1; ; attempt++) {
    if (!stored)
      throw new QedError('not-found', `there is no archive at ${from.name}: it has no manifest`, {
        hint: 'Specify the location that the nodes have as --archive.',
      });
    try {
      const archive = await openSignedArchive(
        from,
        stored,
        trust.next ? [trust.log, trust.next] : [trust.log],
      );
      await checkExtends(run, archive);
      await (prepared ??= destination.prepare());
      await transfer(run, archive);
      return archive;
    } catch (error) {
      if (!mayBeOutdated(error)) throw error;
      const { tag } = stored;
      stored = await from.get(MANIFEST);
      if (stored?.tag === tag) throw error;
      if (attempt === ATTEMPTS_MAX)
        throw new QedError('busy', `${from.name} keeps changing: ${reasonOf(error)}`, {
          hint: 'Repeat the command. It resumes where it stopped.',
        });
    }
  }
}

async function checkExtends(run: Run, archive: SignedArchive): Promise<void> {
  const { from, to, trust, destination } = run;
  const old = destination.archive;
  // Sequences say nothing here, because a repair restarts them. A source that has purged less could
  // bring erased payloads back. A new key starts purging anew.
  const isOlder = old && (old.key === archive.key ? archive.purged < old.purged : old.key === trust.next);
  if (old && (isOlder || archive.size < old.size))
    throw new QedError(
      'head-rollback',
      `${from.name} (${archive.size} events, purged to ${archive.purged}) is older than ${to.name} (${old.size} events, purged to ${old.purged})`,
      { hint: 'Keep the copy. Repair the source with qed archive repair --from, or copy to a new location.' },
    );
  if (archive.size === 0) throw new QedError('log-empty', `cannot copy ${from.name}: it has no events`);
  const tree = await treeOf(archiveFiles(from), archive, trust);
  const prefixes: TreeHead[] = trust.past.slice(0, 1).filter(({ size }) => size <= tree.size);
  if (old) prefixes.push(openHead(trust, old.checkpoint, 'stored', nativeVerify));
  for (const { size, root } of prefixes)
    if (!equalBytes(await tree.rootAt(size), root))
      throw new QedError(
        'consistency-mismatch',
        `${from.name} does not extend the trusted checkpoint of size ${size}`,
        {
          hint: 'Keep both archives, and run qed audit --compare. After a recovery with data loss, copy to a new location.',
        },
      );
  await run.checkHistory?.({ target: openHead(trust, archive.checkpoint, 'stored', nativeVerify), tree });
}

async function transfer(run: Run, { tail, catalog, segments, snapshots }: SignedArchive): Promise<void> {
  const limiter = createConcurrencyLimiter(CONCURRENCY);
  // The end of the tail is replaced first.
  for (const object of [...tail.toReversed().flatMap(({ objects }) => objects), ...catalog])
    await limiter.run(() => copyObject(run, object));
  for (const object of segments.flatMap(({ objects }) => objects))
    await limiter.run(() => copyObject(run, object, object.kind));
  await limiter.end();
  // One at a time, because they are large.
  for (const object of snapshots.flatMap(({ parts }) => parts)) await copyObject(run, object);
}

async function copyObject(
  { from, to, destination, present }: Run,
  object: ObjectRef,
  lock?: LockClass,
): Promise<void> {
  const { name, sha256 } = object;
  const known = present.get(name);
  if (known && equalBytes(known, sha256)) return;
  if (known) throw corruptFile(from, MANIFEST, `it reuses the name ${name}`);
  // An interrupted run may have uploaded it, or it has the wrong length.
  const leftover = destination.listed.has(name) ? await to.get(name) : undefined;
  if (!leftover || !matchesRef(leftover.bytes, object)) {
    const found = await from.get(name);
    if (!found || !matchesRef(found.bytes, object))
      throw new QedError(
        'block-damaged',
        `cannot copy ${name} of ${from.name}: it is ${found ? 'corrupt' : 'missing'}`,
        {
          hint: 'The previous copy is intact. Run qed archive repair for the source.',
        },
      );
    if (leftover) await to.remove(name);
    if (!(await to.create(name, found.bytes, lock)))
      throw corruptFile(to, name, 'it differs from the source');
  }
  present.set(name, sha256);
}

/** Copies those that the tree and the trust file cover. Returns the names of corrupt ones. */
async function copyCheckpoints({ from, to, trust, destination }: Run, tree: Tree): Promise<string[]> {
  const corrupt: string[] = [];
  for await (const name of from.list(CHECKPOINTS)) {
    const { size = Infinity, keyId } = parseCheckpointName(name) ?? {};
    const isTrusted = keysOf(trust).some(({ id }) => id === keyId);
    if (!isTrusted || size > tree.size || destination.listed.has(name)) continue;
    const found = await from.get(name);
    const head = { size, root: await tree.rootAt(size) };
    if (found && isCheckpointOf(found.bytes, trust, head)) await to.create(name, found.bytes, 'entries');
    else corrupt.push(name);
  }
  return corrupt;
}

function isCheckpointOf(note: Uint8Array, trust: TrustRoot, head: TreeHead): boolean {
  try {
    const { size, root } = openHead(trust, decodeUtf8(note) ?? '', 'stored', nativeVerify);
    return size === head.size && equalBytes(root, head.root);
  } catch (error) {
    if (error instanceof QedError) return false;
    throw error;
  }
}

/** Does not list again, because an overlapping run may be uploading newer objects. */
async function sweep({ to, destination, present }: Run, archive: SignedArchive) {
  const unused = new Set([...destination.listed, ...present.keys()].filter(parseObjectName));
  for (const { name } of referencesOf(archive)) unused.delete(name);
  let locked = 0;
  for (const name of unused) if (!(await to.remove(name))) locked += 1;
  return { deleted: unused.size - locked, locked };
}

/** After a recovery, the new key's manifest may still hold the old key's checkpoint. */
function treeOf(files: Files, { checkpoint }: SignedArchive, trust: TrustRoot): Promise<Tree> {
  return openTree({ files, hash, checkpoint: openHead(trust, checkpoint, 'stored', nativeVerify) });
}

function referencesOf(archive: SignedArchive): ObjectRef[] {
  return [...objectsOf(archive), ...archive.catalog];
}
