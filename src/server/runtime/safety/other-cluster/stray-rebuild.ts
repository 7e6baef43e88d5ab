// What the rebuild of a stray node checks before the node joins the real cluster.
//
// A stray that has not yielded yet yields now, so that the rebuild drops its outbox, even after a
// crash. The evidence is that its log has never had another member, and that the cluster does not
// list its key. A real member has one or the other, and its outbox still detects a rollback.
import { existsSync } from 'node:fs';
import { QedError, reasonOf } from '../../../../core/base/errors.ts';
import { publicKeyOf } from '../../../../core/crypto/ed25519-node.ts';
import { encodeHex } from '../../../../core/crypto/encoding.ts';
import { type ObjectStore } from '../../../archive/store/object-store.ts';
import { BOOTSTRAP_ID } from '../../../consensus/embedded/bootstrap.ts';
import { storedMembers } from '../../../consensus/embedded/cluster.ts';
import { stateOf, writeState } from '../../startup/directory-state.ts';
import { type Identity } from '../../startup/identity.ts';
import { retryUntilResponse, type JoinContext, type JoinOptions } from '../../startup/join.ts';
import { type NodeData } from '../../startup/rebuild.ts';
import { archivedHistory } from './archived-history.ts';
import { strayArchiveError, UNFINISHED_REBUILD } from './messages.ts';
import { ask } from './question.ts';
import { lists, type ClusterDescription } from './verdict.ts';

export interface Rebuild extends NodeData {
  readonly identity: Identity;
  readonly join: JoinOptions;
  /** The archive with which the node is about to join. */
  readonly store: ObjectStore | undefined;
}

/** Does nothing for a real member. Call it while the node is stopped. */
export async function prepareStrayRebuild(rebuild: Rebuild, context: JoinContext): Promise<void> {
  const { path, raftPath, identity, store } = rebuild;
  const state = stateOf(path);
  if (state === undefined && (await wasAlwaysAlone(raftPath))) {
    const cluster = await describeCluster(rebuild, context);
    if (!cluster || lists(cluster, { nodeKey: encodeHex(publicKeyOf(identity.nodeKey)) })) return;
    await writeState(path, { state: 'yielded', vkey: identity.signer.vkey, why: UNFINISHED_REBUILD });
  } else if (state !== 'yielded') return;
  if (store) await checkArchive(store, rebuild, context);
}

/** A WAL that cannot be read is no evidence, and must not prevent its own rebuild. */
async function wasAlwaysAlone(raftPath: string): Promise<boolean> {
  if (!existsSync(raftPath)) return false;
  const stored = await storedMembers(raftPath).catch(() => undefined);
  return stored?.id === BOOTSTRAP_ID && stored.nextId <= BOOTSTRAP_ID + 1;
}

/**
 * A member takes another history in its archive for a rollback, and stops. By then it may be a
 * voter, without which the real log has no quorum.
 */
async function checkArchive(store: ObjectStore, rebuild: Rebuild, context: JoinContext): Promise<void> {
  const archived = await archivedHistory(store, rebuild.identity.signer.verifier).catch((cause: unknown) => {
    throw new QedError('unreachable', `cannot tell which log has written the archive: ${reasonOf(cause)}`, {
      hint: 'The data is unchanged. Restore the access to the archive, and run qed rebuild again.',
      cause,
    });
  });
  if (archived === undefined) return;
  // Asked after the archive was read, so the cluster has every entry that it has archived.
  const cluster = await describeCluster(rebuild, context, ({ firstEntry }) => firstEntry !== 'unreadable');
  if (!cluster || (typeof cluster.firstEntry === 'object' && cluster.firstEntry.digest === archived)) return;
  throw strayArchiveError(store.name);
}

/** Undefined if the answer does not prove the signing key, for which the join then fails. */
function describeCluster(
  { join, identity }: Rebuild,
  context: JoinContext,
  isEnough = (_description: ClusterDescription) => true,
): Promise<ClusterDescription | undefined> {
  return retryUntilResponse(join, context, async (url) => {
    const reply = await ask(url, identity.joinMac, { ca: join.ca, signal: context.signal });
    if (reply === 'unproven') return undefined;
    if (reply !== 'silent' && isEnough(reply)) return reply;
    throw new QedError('busy', 'the node cannot describe its cluster at the moment');
  });
}
