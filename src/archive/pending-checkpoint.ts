// The entries beyond `checkpoint` that an archive has a checkpoint for (largest-checkpoint.ts).
import { QedError } from '../base/errors.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { type LoggedRotation } from '../crypto/log-key.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { payloadsByVersion } from '../replay/log-source.ts';
import { type AccountingOptions } from '../replay/payload-rules.ts';
import { openTree, type Tree } from '../replay/tile-reader.ts';
import { type Files } from '../storage/archive-files.ts';
import { type Largest } from './largest-checkpoint.ts';
import {
  bundlesIn,
  checkErased,
  createAccounting,
  tenantSecretIn,
  type PrivateSource,
} from './private-source.ts';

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
