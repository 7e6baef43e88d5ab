// Opens the embedded engine: bootstraps, joins or resumes a cluster.
import { existsSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { publicKeyOf } from '../../crypto/ed25519-node.ts';
import { openEmbeddedEngine, type EmbeddedEngineOptions } from '../../consensus/embedded/cluster.ts';
import { isRestored, type StartupContext, type EngineOpener } from './data-directory.ts';
import { hasIdentity } from './identity.ts';
import { joinCluster } from './join.ts';

/** Marker file that exists from the join request until the node has a log. */
const JOINING = 'joining';

export async function prepareEmbedded(context: StartupContext): Promise<EngineOpener> {
  const { path, raftPath, self, identity, listen, beforeListening } = context;
  const start = await chooseStart(context);
  return {
    folder: raftPath,
    isNew: start !== 'resume',
    async openLog(hooks) {
      const own = { directory: raftPath, self, nodeKey: identity.nodeKey, listen, beforeListening, start };
      const log = await openEmbeddedEngine({ ...own, ...hooks });
      await rm(join(path, JOINING), { force: true });
      return log;
    },
  };
}

/**
 * A node bootstraps only at its first start. Doing so after an earlier run or a join attempt would
 * sign a second log under the same origin.
 */
async function chooseStart(context: StartupContext): Promise<EmbeddedEngineOptions['start']> {
  const { path, self, identity, cluster, join: wanted, joinContext, onJoined } = context;
  const marker = join(path, JOINING);
  if (!cluster || !wanted) {
    if (hasIdentity(path) || existsSync(marker)) return 'resume';
    if (isRestored(path)) return 'continue';
    context.checkBootstrap();
    return 'found';
  }
  await writeFile(marker, `${cluster.url}\n`);
  const record = { ...self, nodeKey: publicKeyOf(identity.nodeKey) };
  const joined = context.joined ?? (await joinCluster(wanted, record, identity, joinContext));
  onJoined(joined.members.map(({ nodeId }) => nodeId));
  return joined;
}
