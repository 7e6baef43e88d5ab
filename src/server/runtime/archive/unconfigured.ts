// Detects that this node lacks --archive although its log has one: every writer raises the floor.
import { APPLY_SETTINGS } from '../../http-toolkit/apply-settings.ts';
import { type Node, type NodeContext, type Service } from '../node.ts';
import { type Warning } from '../health.ts';

const WARNING = {
  code: 'archive-unconfigured',
  message: 'the log has an archive, but this node runs without --archive and archives nothing as leader',
  hint: `Set --archive on this node. To stop archiving, give every node --archive none. ${APPLY_SETTINGS}`,
};

export interface UnconfiguredWatch extends Service {
  readonly warnings: () => readonly Warning[];
  /** The archived size: 0 during the warning, so that erasures and gateways keep waiting. */
  readonly progress: () => 0 | undefined;
}

export function watchUnconfigured(node: Node, { state, logger }: NodeContext): UnconfiguredWatch {
  let isUnconfigured = false;

  function notify(): void {
    if (isUnconfigured || node.isReadOnly || state.archiveFloor === 0) return;
    isUnconfigured = true;
    logger.error(`${WARNING.message}. ${WARNING.hint}`);
  }

  return {
    start() {
      notify();
      return { notify, close: () => undefined };
    },
    warnings: () => (isUnconfigured ? [WARNING] : []),
    progress: () => (isUnconfigured ? 0 : undefined),
  };
}
