// Decides whether a node without data may create a log. To the node, a replaced disk looks like a
// first start, and only its archive can tell them apart. Nothing here writes to either.
import { parseManifest } from '../../archive/manifest.ts';
import { isArchiveContent } from '../../archive/object-names.ts';
import { checkOpen, readLocation } from '../../archive/publish/location-mark.ts';
import { openOwnManifest } from '../../archive/publish/ownership.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { waitAtMost } from '../../../core/base/clock.ts';
import { hasCode, QedError } from '../../../core/base/errors.ts';
import { type Logger } from '../../../core/base/logger.ts';
import { backoffMs } from '../../../core/base/retry.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { parseNote } from '../../../core/crypto/note.ts';
import { formatVkey, type Verifier } from '../../../core/crypto/vkey.ts';

/** The log that an archive holds. Its origin is unverified, and serves only for messages. */
export interface ArchivedLog {
  readonly origin: string | undefined;
  /** The node's vkey, unless the archive shows that another key owns it. */
  readonly vkey: string | undefined;
}

export interface NewLogOptions {
  readonly path: string;
  readonly store: ObjectStore;
  /** The node's signing key. Undefined if the node would generate one. */
  readonly key: Verifier | undefined;
  /** True if the engine has the log already, so that the node will join it. */
  readonly hasCluster: () => Promise<boolean>;
  /** Tells the operator how to continue an archived log. */
  readonly recoveryHint?: ((log: ArchivedLog) => string) | undefined;
  readonly signal?: AbortSignal | undefined;
  readonly logger: Logger;
}

const REQUEST_TIMEOUT_MS = 10_000;
const BACKOFF = { initialMs: 250, maxMs: 10_000 };

/** Resolves once the archive has answered that it is empty, or there is a cluster to join. */
export async function checkNewLog(options: NewLogOptions): Promise<void> {
  const { signal, logger } = options;
  for (let attempt = 0; ; attempt++) {
    try {
      await checkOnce(options);
      return;
    } catch (error) {
      if (!(error instanceof QedError) || !hasCode(error, 'unreachable', 'store-stalled')) throw error;
      logger.warn(`cannot tell yet whether the log exists already: ${error.message}; retrying`);
    }
    await sleep(backoffMs(attempt, BACKOFF), signal);
    signal?.throwIfAborted();
  }
}

async function checkOnce({ path, store, key, hasCluster, recoveryHint }: NewLogOptions): Promise<void> {
  if (await hasCluster()) return;
  const found = await waitAtMost(REQUEST_TIMEOUT_MS, findLog(store, key));
  if (found === undefined) throw new QedError('unreachable', `the archive ${store.name} does not respond`);
  // Another node may have created and archived the log meanwhile.
  if (found === 'empty' || (await hasCluster())) return;
  const name = found.origin === undefined ? 'a log' : `the log ${found.origin}`;
  const owner = key && found.vkey === undefined ? ', under another signing key' : '';
  throw new QedError(
    'archive-foreign',
    `cannot create a log in ${path}: the archive ${store.name} already holds ${name}${owner}`,
    { hint: recoveryHint?.(found) ?? 'Continue it with qed recover --from, or use another --archive.' },
  );
}

async function findLog(store: ObjectStore, key: Verifier | undefined): Promise<ArchivedLog | 'empty'> {
  const { stored, use } = await readLocation(store);
  checkOpen(store.name, use);
  const own = { origin: key?.name, vkey: key && formatVkey(key) };
  if (!stored) {
    for await (const name of store.list('')) if (isArchiveContent(name)) return own;
    return 'empty';
  }
  try {
    // A log without entries has no history to fork or to recover.
    return openOwnManifest(stored.bytes, key ? [key] : [], store.name).size === 0 ? 'empty' : own;
  } catch (error) {
    if (hasCode(error, 'archive-damaged')) return own;
    if (!hasCode(error, 'archive-foreign') || parseManifest(stored.bytes).size === 0) throw error;
    return { origin: parseNote(stored.bytes).signatures[0]!.name, vkey: undefined };
  }
}
