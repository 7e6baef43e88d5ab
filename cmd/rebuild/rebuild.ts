// qed rebuild: asks the next start of a node to replace its data. The work is left to that start,
// so that it has the user, flags and secrets that the supervisor provides.
import { requestRebuild } from '../../src/server/runtime/startup/rebuild.ts';
import { type Command } from '../cli/command.ts';
import { SUMMARIES } from '../cli/summaries.ts';
import { startOptions } from '../start/flags.ts';

const options = { path: startOptions.path };

export const rebuildCommand: Command<typeof options> = {
  command: 'rebuild',
  describe: SUMMARIES.rebuild,
  options,
  epilogue:
    'Use this for a node that is corrupt, diverged, rolled back or removed, and after qed recover on another node. ' +
    'The node keeps its ID and key, and moves its data aside only if its peers can replace it.',
  examples: [['$0 rebuild -p /var/lib/qed', 'then restart the node']],
  async run({ path }, context) {
    await requestRebuild(path);
    context.out(
      'Restart the node, with --join-addr unless it uses etcd. Follow its progress with qed status.\n' +
        'It deletes its old data once it has caught up. To keep evidence, copy the data before the start.',
    );
  },
};
