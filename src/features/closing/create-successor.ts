// Creates the successor of a closed log. Its first event identifies the old log and its final
// state. An interrupted call can be repeated.
import { type KeyObject } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { openCheckpoint, type Checkpoint } from '../../crypto/checkpoint.ts';
import { nativeVerify, publicKeyOf } from '../../crypto/ed25519-node.ts';
import { encodeUtf8, equalBytes } from '../../crypto/encoding.ts';
import { nativeHash as hash } from '../../crypto/hash-node.ts';
import { readPrivateKey } from '../../crypto/keys.ts';
import { createLogSigner, signSuccession } from '../../crypto/signer.ts';
import { canSucceed } from '../../crypto/succession.ts';
import { formatVkey, type Verifier } from '../../crypto/vkey.ts';
import { type LogEnd } from '../../protocol/proofs/succession.ts';
import { QedError } from '../../base/errors.ts';
import { makeDirectory } from '../../base/make-directory.ts';
import { reserve } from '../../http/listen.ts';
import { createMetrics } from '../../http/metrics.ts';
import { type Node } from '../../node/node.ts';
import { openNode } from '../../node/startup/open-node.ts';
import { readClosure, requireOpen, SUCCESSOR } from '../../archive/successor-file.ts';
import { missingFile, type Files, type WritableFiles } from '../../storage/archive-files.ts';
import { openArchivedCheckpoint } from '../../archive/retired-key.ts';
import { readRotations, resolveCurrentKey } from '../../archive/rotations.ts';
import { openTree } from '../../replay/tile-reader.ts';
import { FEATURES } from '../index.ts';
import { initSuccessor } from './service.ts';
import { TABLES } from '../tables.ts';
import { clearMarkers, setMarker } from '../../node/safety/marker-files.ts';
import { readFinalConfig, type FinalConfig } from './final-config.ts';
import { CHECKPOINT, textOf } from '../../archive/signed-notes.ts';
import {
  checkRecords,
  largestIn,
  readAllRecords,
  readPending,
  shortfallOf,
  type Largest,
} from '../../archive/largest-checkpoint.ts';
import { openPendingTree } from '../../archive/pending-checkpoint.ts';
import { openPrivateReaders } from '../../archive/private-reader.ts';
import { emptyCounts } from '../../replay/payload-rules.ts';

export interface SuccessorOptions {
  readonly old: Verifier;
  /** The old log's final state, as proven by its nodes or archive. */
  readonly end: LogEnd;
  readonly config: FinalConfig;
  /** The private key of the new log. */
  readonly keyPath: string;
  readonly passphrase?: string | undefined;
  /** The data directory of the new log. */
  readonly path: string;
  readonly nodeId?: string | undefined;
  readonly storeEvents?: boolean | undefined;
  readonly now: () => number;
}

/** Resolves when the new log has its first event and the configuration of the old one. */
export async function createSuccessor(options: SuccessorOptions): Promise<void> {
  const { old, end, keyPath, passphrase, path, nodeId, storeEvents, now } = options;
  const { successor, size, root } = end;
  const origin = old.name;
  if (!successor) throw new QedError('successor-named', `${old.name} was closed without a successor`);
  const { vkey } = createLogSigner(successor.name, readPrivateKey(keyPath, passphrase));
  if (vkey !== formatVkey(successor))
    throw new QedError('node-mismatch', `the successor of ${old.name} is ${formatVkey(successor)}`, {
      hint: `${keyPath} contains a different key.`,
    });
  // Before the node has data, or an interruption would leave a log without a predecessor.
  if (!existsSync(join(path, 'db'))) {
    await makeDirectory(path);
    await setMarker(path, 'succeeding');
  }
  const node = await openFirstNode({
    path,
    nodeId,
    origin: successor.name,
    keyPath,
    passphrase,
    storeEvents,
    now,
  });
  try {
    if (node.reader.version === undefined) await setMarker(path, 'succeeding');
    await initSuccessor(node, { origin, size, root }, options.config);
    await clearMarkers(path, ['succeeding']);
  } finally {
    await node.close();
  }
}

/** Opens a node that clients cannot reach, so nothing can precede its first event. */
export async function openFirstNode({
  keyPath,
  ...options
}: Omit<SuccessorOptions, 'old' | 'end' | 'config'> & { readonly origin: string }): Promise<Node> {
  const address = { host: '127.0.0.1', port: 0 };
  const raft = await reserve({ address, flag: '--raft-addr', allowPortFallback: true });
  const other = { host: '127.0.0.1', port: 1 };
  try {
    return await openNode({
      tables: TABLES,
      ...options,
      features: FEATURES,
      logKeyPath: keyPath,
      metrics: createMetrics(),
      listeners: { raft, http: other, management: other },
    });
  } catch (error) {
    await raft.release();
    throw error;
  }
}

export interface LostLogOptions {
  /** The archive of the old log. */
  readonly files: WritableFiles;
  readonly old: Verifier;
  /** Private keys of the old log. The one that is current in the archive signs. */
  readonly oldKeys: readonly KeyObject[];
  readonly successor: Verifier;
  /** Proceeds although the archive shows that the log has signed more than it holds. */
  readonly acceptsDataLoss?: boolean | undefined;
}

/**
 * Records the successor in the archive of a log whose latest events are permanently lost. The
 * archive accepts no further entries.
 */
export async function recordSuccessorAfterLoss({
  files,
  old,
  oldKeys,
  successor,
  acceptsDataLoss = false,
}: LostLogOptions): Promise<LogEnd> {
  const log = await resolveCurrentKey(files, old);
  const oldKey = oldKeys.find((key) => equalBytes(log.publicKey, publicKeyOf(key)));
  if (!oldKey)
    throw new QedError('node-mismatch', `cannot name a successor: no private key for ${formatVkey(log)}`, {
      hint: 'Pass the key that was current at the archived checkpoint as --lost-key.',
    });
  if (!canSucceed(successor, log))
    throw new QedError(
      'option-malformed',
      'the successor must have a different origin and key than the old log',
    );
  // Never sign a second successor, even if the signature would not be published.
  const known = await readClosure(files, log);
  if (known) return known;
  const last = await completeArchive(files, log);
  await checkLoss(files, log, last.size, acceptsDataLoss);
  if (!acceptsDataLoss) await checkSingleHistory(files, log, last);
  const named = JSON.stringify({ note: signSuccession(oldKey, { successor, last }) });
  await files.put(SUCCESSOR, encodeUtf8(named), 'new');
  return (await readClosure(files, log))!;
}

/** The largest record in `files`. Throws if it may exceed `size`, unless that loss is accepted. */
export async function checkLoss(
  files: Files,
  log: Verifier,
  size: number,
  isAccepted: boolean,
): Promise<Largest> {
  const largest = largestIn(await readAllRecords(files), await resolveCurrentKey(files, log));
  const shortfall = shortfallOf(files, largest, size);
  if (shortfall === undefined || isAccepted) return largest;
  throw lossError(shortfall);
}

/** The successor does not cover the entries of another history either. */
async function checkSingleHistory(files: Files, log: Verifier, checkpoint: Checkpoint): Promise<void> {
  const tree = await openTree({ files, hash, checkpoint });
  await checkRecords(files, await readAllRecords(files), log, tree).catch((error: unknown) => {
    throw error instanceof QedError && error.code === 'consistency-mismatch'
      ? lossError(error.message)
      : error;
  });
}

function lossError(reason: string): QedError {
  return new QedError('option-malformed', `--accept-data-loss is required: ${reason}`, {
    hint: 'First look for a node, disk or archive that has the missing entries. See docs/guides/recovery.md.',
  });
}

/**
 * Returns the last checkpoint of an open log. If the archiver crashed after writing all files of
 * `next`, that becomes the checkpoint, or the successor would lose its events, holds included.
 */
async function completeArchive(files: WritableFiles, log: Verifier, retries = 3): Promise<Checkpoint> {
  const file = await files.get(CHECKPOINT);
  if (!file) throw missingFile(files, CHECKPOINT);
  const note = textOf(file, CHECKPOINT);
  const last = await openArchivedCheckpoint(files, note, log);
  // The log cannot end before a listed rotation, so this rejects a retired key.
  const unchanged = (): Checkpoint => openCheckpoint(note, log, nativeVerify);
  const tree = await openTree({ files, hash, checkpoint: last });
  // A closed log has named its successor already.
  await requireOpen(files, tree);
  const source = { ...openPrivateReaders(files), hash, tree };
  // The end is final, so first make sure that a successor can be created from this archive.
  const { view } = await readFinalConfig(tree, source.headers);
  const pending = await readPending(files, log, last.size);
  if (!pending.checkpoint) return unchanged();
  const counts = emptyCounts();
  const newer = await openPendingTree(pending, {
    files,
    source,
    counts,
    rotations: await readRotations(files),
    tenantSecret: view.tenantSecret,
    requiresErased: true,
  });
  // Gateways redeliver only the events after the end, so it must not cover a missing payload.
  if (!newer || counts.withheld > 0) return unchanged();
  await requireOpen(files, newer);
  if (await files.put(CHECKPOINT, encodeUtf8(pending.note), { tag: file.tag })) return pending.checkpoint;
  // A running archiver may have completed `next` itself.
  if (retries > 0) return completeArchive(files, log, retries - 1);
  throw new QedError('busy', `cannot name a successor: an archiver is writing to ${files.name}`, {
    hint: 'Stop the nodes and archivers of the old log, then retry.',
  });
}
