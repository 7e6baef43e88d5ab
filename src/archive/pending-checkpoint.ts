// The entries beyond `checkpoint` that an archive has a checkpoint for (largest-checkpoint.ts).
import { QedError } from '../base/errors.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { type LoggedRotation } from '../crypto/log-key.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { type ReplayedEvent } from '../replay/events.ts';
import { payloadsByVersion } from '../replay/log-source.ts';
import { type AccountingOptions } from '../replay/payload-rules.ts';
import { openTree, type Tree } from '../replay/tile-reader.ts';
import { type Files } from '../storage/archive-files.ts';
import { type Largest } from './largest-checkpoint.ts';
import { openNewestTree } from './newest-tree.ts';
import {
  bundlesIn,
  checkErased,
  createAccounting,
  eventsAfter,
  tenantSecretIn,
  type PrivateSource,
} from './private-source.ts';
import { NEXT } from './signed-notes.ts';

interface PendingOptions extends AccountingOptions {
  readonly files: Files;
  /** The tree under `checkpoint`. */
  readonly source: PrivateSource;
  readonly rotations: readonly LoggedRotation[];
  readonly tenantSecret: Uint8Array | undefined;
  /** Also requires that the payloads which the pending entries erase are gone. */
  readonly requiresErased?: boolean;
}

/** The pending tree, if it extends the archived one and its files and rotations are complete. */
export async function openPendingTree(
  { checkpoint }: Largest,
  options: PendingOptions,
): Promise<Tree | undefined> {
  if (!checkpoint) return undefined;
  const { files, counts, now } = options;
  const { hash, tree: archived } = options.source;
  try {
    const tree = await openTree({ files, hash, checkpoint });
    const source = { ...options.source, tree };
    const account = createAccounting(source, { counts, now });
    const listed = payloadsByVersion(options.rotations);
    for await (const events of bundlesIn(source, archived.size)) {
      if (events.some(({ kind, version }) => kind === KIND.rotation && !listed.has(version)))
        return undefined;
      await account(events, options.tenantSecret ?? tenantSecretIn(events));
      if (options.requiresErased)
        for (const event of events) if (event.kind === KIND.erasure) await checkErased(source, event);
    }
    return equalBytes(await tree.rootAt(archived.size), archived.root) ? tree : undefined;
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    if (['archive-damaged', 'header-missing'].includes(error.code)) return undefined;
    throw error;
  }
}

interface PendingCheckOptions {
  readonly files: Files;
  readonly log: Verifier;
  readonly source: PrivateSource;
  /** The size of `checkpoint`, up to which the caller has checked the entries. */
  readonly from: number;
  /** The kinds of the pending events to read. Without any, only the tiles are required. */
  readonly kinds: readonly number[];
  readonly onEvent: (event: ReplayedEvent) => void;
}

/**
 * Requires that the pending entries are readable, and that the payloads which they erase are gone.
 * An archiver may still be writing, so the errors mean "incomplete".
 */
export async function checkPendingEntries(
  { size, isCorrupt }: Largest,
  { files, log, source, from, kinds, onEvent }: PendingCheckOptions,
): Promise<void> {
  const unfinished = (reason: string): QedError =>
    new QedError('busy', `cannot confirm the latest entries in ${files.name}: ${reason}`, {
      hint: 'Run qed archive sync --repair from a source that has the whole log, delete corrupt backups, then retry.',
    });
  if (isCorrupt) throw unfinished(`the file ${NEXT} or a backup is corrupt`);
  const newestTree = () => openNewestTree({ files, log, hash: source.hash }, source.tree, size - 1);
  try {
    for await (const [newer, event] of eventsAfter({ ...source, newestTree }, size, kinds, from)) {
      onEvent(event);
      await checkErased(newer, event);
    }
  } catch (error) {
    if (!(error instanceof QedError) || !['archive-damaged', 'header-missing'].includes(error.code))
      throw error;
    throw unfinished(`the log has signed ${size} entries: ${error.message}`);
  }
}
