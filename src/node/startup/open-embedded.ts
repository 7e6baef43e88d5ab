// Opens the embedded engine: bootstraps, joins or resumes a cluster, migrating from etcd if needed.
import { existsSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { publicKeyOf } from '../../crypto/ed25519-node.ts';
import {
  isNewLog,
  openEmbeddedEngine,
  type EmbeddedEngineOptions,
} from '../../consensus/embedded/cluster.ts';
import { QedError } from '../../base/errors.ts';
import {
  drain,
  engineOf,
  etcdFolder,
  isRestored,
  readRegistration,
  setAsideEngine,
  type StartupContext,
  type EngineOpener,
} from './engine-migration.ts';
import { hasIdentity } from './identity.ts';
import { joinCluster } from './join.ts';

/** Marker file that exists from the join request until the node has a log. */
const JOINING = 'joining';

export async function prepareEmbedded(context: StartupContext): Promise<EngineOpener> {
  const { path, raftPath, self, identity, listen, beforeListening, now } = context;
  const start = await chooseStart(context);
  return {
    folder: raftPath,
    isNew: start !== 'resume',
    async openLog(hooks) {
      const own = { directory: raftPath, self, nodeKey: identity.nodeKey, listen, beforeListening, start };
      const log = await openEmbeddedEngine({ ...own, ...hooks });
      await rm(join(path, JOINING), { force: true });
      await setAsideEngine(etcdFolder(path), now);
      return log;
    },
  };
}

/**
 * A node bootstraps only at its first start. Doing so after an earlier run or a join attempt would
 * sign a second log under the same origin.
 */
async function chooseStart(context: StartupContext): Promise<EmbeddedEngineOptions['start']> {
  const { path, raftPath, self, identity, cluster, join: wanted, joinContext, onJoined } = context;
  const marker = join(path, JOINING);
  if (!cluster || !wanted) {
    if (engineOf(path) === 'etcd' && (await isNewLog(raftPath))) {
      await leaveEtcd(context);
      return 'continue';
    }
    if (hasIdentity(path) || existsSync(marker)) return 'resume';
    if (isRestored(path)) return 'continue';
    if (context.isMoved)
      throw new QedError('not-found', `cannot migrate the log: ${path} has none`, {
        hint: 'Check --path, or pass the --join-addr of a migrated node.',
      });
    context.checkBootstrap();
    return 'found';
  }
  await writeFile(marker, `${cluster.url}\n`);
  const record = { ...self, nodeKey: publicKeyOf(identity.nodeKey) };
  const joined = context.joined ?? (await joinCluster(wanted, record, identity, joinContext));
  onJoined(joined.members.map(({ nodeId }) => nodeId));
  return joined;
}

/** Applies all records from etcd and deactivates the log there. */
async function leaveEtcd({ path, etcd, identity, self, state }: StartupContext): Promise<void> {
  const entered = await readRegistration(path);
  if (!etcd || !entered)
    throw new QedError('option-malformed', 'cannot migrate the log from etcd: no endpoints are configured', {
      hint: 'Pass the previous --etcd-endpoints, or the --join-addr of a migrated node.',
    });
  const { nodeKey } = identity;
  const { resolveEtcdTarget } = await import('./open-etcd.ts');
  const { openEtcdEngine } = await import('../../consensus/etcd/etcd-engine.ts');
  const { closeEpoch } = await import('../../consensus/etcd/registration.ts');
  const target = await resolveEtcdTarget(etcd, identity);
  const log = await openEtcdEngine({
    ...target,
    entered,
    self,
    nodeKey,
    listen: '127.0.0.1:0',
    isLeaving: true,
    appliedIndex: state.position,
    serve: () => Promise.resolve(undefined),
  });
  try {
    // Drain first too: a node that cannot read every record must not deactivate the log.
    await drain(log, state);
    await closeEpoch(target, entered.life, self.nodeId);
    await drain(log, state);
  } finally {
    await log.close();
  }
}
