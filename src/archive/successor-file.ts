// The `successor` file records that a log is closed (protocol/proofs/succession.ts). Archives and
// nodes serve it at the same path.
import { isClosed } from '../protocol/system-events/closing.ts';
import { isSameEnd, openEnd, type LogEnd } from '../protocol/proofs/succession.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { decodeJson, equalBytes } from '../crypto/encoding.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { QedError, reasonOf } from '../base/errors.ts';
import { TILE_WIDTH } from '../trees/history/position.ts';
import { corruptFile, type Files, type WritableFiles } from '../storage/archive-files.ts';
import { resolveCurrentKey } from './rotations.ts';
import { openTree, type Tree } from '../replay/tile-reader.ts';
import { decodeEntry } from '../trees/history/entry.ts';

export const SUCCESSOR = 'successor';

const BYTES_MAX = 1024 * 1024;

/** Reads and verifies the successor file. Undefined if there is none. */
export async function readClosure(files: Files, log: Verifier): Promise<LogEnd | undefined> {
  return (await readEndFile(files, log))?.end;
}

/** Like `readClosure`, but also returns the bytes that were verified. */
export async function readEndFile(
  files: Files,
  log: Verifier,
): Promise<{ readonly end: LogEnd; readonly bytes: Uint8Array } | undefined> {
  const bytes = (await files.get(SUCCESSOR))?.bytes;
  return bytes && { end: await openEndFile(files, bytes, log), bytes };
}

async function openEndFile(files: Files, bytes: Uint8Array, log: Verifier): Promise<LogEnd> {
  try {
    if (bytes.length > BYTES_MAX) throw new QedError('proof-malformed', 'it is too long');
    return openEnd(decodeJson(bytes), await resolveCurrentKey(files, log), { hash, verify: nativeVerify });
  } catch (cause) {
    if (!(cause instanceof QedError)) throw cause;
    throw corruptFile(files, SUCCESSOR, cause.message);
  }
}

/**
 * The closure that a majority of sources report, because a single node could fabricate one.
 * Undefined if a majority report none.
 */
export async function majorityClosure(
  locations: readonly Files[],
  log: Verifier,
): Promise<LogEnd | undefined> {
  const responses = await Promise.allSettled(locations.map((files) => readClosure(files, log)));
  const rejection = responses.find(isVerificationFailure);
  if (rejection) throw rejection.reason;
  const observed = responses.flatMap((response) => (response.status === 'fulfilled' ? [response.value] : []));
  for (const end of observed) {
    const alike = observed.filter((other) => (end && other ? isSameEnd(end, other) : end === other));
    if (alike.length * 2 > locations.length) return end;
  }
  const lost = responses.find((response) => response.status === 'rejected');
  const reason = lost ? `: ${reasonOf(lost.reason)}` : ': the sources disagree';
  throw new QedError(
    'unreachable',
    `cannot confirm the closure of ${log.name} with a majority of --from${reason}`,
    {
      hint: 'Start the nodes that are down or specify an archive of the log, then retry.',
      cause: lost?.reason,
    },
  );
}

function isVerificationFailure(response: PromiseSettledResult<unknown>): response is PromiseRejectedResult {
  return (
    response.status === 'rejected' &&
    response.reason instanceof QedError &&
    response.reason.kind === 'verification'
  );
}

export type Head = Pick<Tree, 'size' | 'root' | 'bundle'>;

/** The tree under a verified checkpoint. Its tiles are read only if an end needs them. */
export function headIn(files: Files, checkpoint: Pick<Tree, 'size' | 'root'>): Head {
  const { size, root } = checkpoint;
  return { size, root, bundle: async (index) => (await openTree({ files, hash, checkpoint })).bundle(index) };
}

async function endsWithClosing(tree: Head): Promise<boolean> {
  if (tree.size === 0) return false;
  const { entries } = await tree.bundle(Math.floor((tree.size - 1) / TILE_WIDTH));
  return isClosed(decodeEntry(entries.at(-1)!));
}

/** A missing `successor` file is unsigned. Only the last entry shows that the log is open. */
export async function requireOpen(source: Files, tree: Tree): Promise<void> {
  if (!(await endsWithClosing(tree))) return;
  throw new QedError(
    'busy',
    `cannot read ${SUCCESSOR} from ${source.name}: the log is closed, but the file is missing`,
    {
      hint: 'Retry, or use another source. qed archive sync copies the file from a node of the log.',
    },
  );
}

/** Reads the end of a log, and checks it, or its absence, against a verified tree. */
export async function verifyClosure(files: Files, log: Verifier, tree: Tree): Promise<LogEnd | undefined> {
  const end = await readClosure(files, log);
  if (end) await checkEnd(files, end, tree);
  else await requireOpen(files, tree);
  return end;
}

/** Throws if the end that `files` records contradicts a verified tree of the same size. */
export async function checkEnd(files: Files, end: LogEnd, head: Head): Promise<void> {
  if (end.size !== head.size) return;
  if (!equalBytes(end.root, head.root)) throw corruptFile(files, SUCCESSOR, 'it closes a different history');
  // A note would name a second successor.
  if (end.closedAt === null && (await endsWithClosing(head)))
    throw corruptFile(files, SUCCESSOR, 'it declares a loss, but the last entry closes the log');
}

/** Explains why `archived` entries contradict the end of the log, if they exceed it. */
export function excessOf({ name }: Files, end: LogEnd | undefined, archived: number): string | undefined {
  if (!end || end.size >= archived) return undefined;
  return `${name} has ${archived} entries, but the log ended at size ${end.size}`;
}

/** Throws if an archive with this checkpoint would contradict the end that `files` records. */
export async function checkWithinEnd(
  files: Files,
  end: LogEnd,
  archived: Head,
  archive = files,
): Promise<void> {
  const excess = excessOf(archive, end, archived.size);
  if (excess !== undefined)
    throw new QedError('archive-foreign', `${excess}, according to ${SUCCESSOR} of ${files.name}`, {
      hint: 'Keep this archive: it has events that readers of the successor never see.',
    });
  await checkEnd(files, end, archived);
}

/** A copy of a source with entries beyond its end must not verify better than that source. */
export async function copyExceededEnd(
  source: Files,
  files: WritableFiles,
  log: Verifier,
  { size }: Pick<Head, 'size'>,
): Promise<void> {
  const file = await readEndFile(source, log);
  if (file && file.end.size < size) await files.put(SUCCESSOR, file.bytes, 'new');
}

/**
 * Resolves with the source's end, and copies its file. An end beyond the archive is the only record
 * that entries are missing, unless `waits` says that the source is about to publish them.
 */
export async function copyClosure(
  source: Files,
  files: WritableFiles,
  log: Verifier,
  archived: Head,
  waits: boolean,
): Promise<LogEnd | undefined> {
  const file = await readEndFile(source, log);
  if (!file) return undefined;
  const { end, bytes } = file;
  // After a rotation during this run, the archive could not verify the file yet.
  if (end.size > archived.size && (waits || (await resolveCurrentKey(source, log)).id !== log.id)) return end;
  await checkWithinEnd(source, end, archived, files);
  if (await files.put(SUCCESSOR, bytes, 'new')) return end;
  const known = await readClosure(files, log);
  if (known && isSameEnd(known, end)) return end;
  throw new QedError(
    'archive-foreign',
    `${files.name} and ${source.name} have conflicting successor files for ${log.name}`,
    {
      hint: 'Keep both "successor" files as evidence.',
    },
  );
}
