// Detects that this node lacks --archive although its log has one: every writer raises the floor.
import { type Node, type NodeContext, type Service } from '../node.ts';

const WARNING = {
  code: 'archive-unconfigured',
  message: 'the log has an archive, but this node runs without --archive and archives nothing as leader',
  hint: 'Restart it with --archive. To stop archiving, give every node --archive none.',
};

export function watchUnconfigured() {
  let isUnconfigured = false;
  const service = (node: Node, { state, logger }: NodeContext): Service => ({
    start() {
      function notify(): void {
        if (isUnconfigured || node.isReadOnly || state.archiveFloor === 0) return;
        isUnconfigured = true;
        logger.error(`${WARNING.message}. ${WARNING.hint}`);
      }
      notify();
      return { notify, close: () => undefined };
    },
  });
  return {
    service,
    warning: () => (isUnconfigured ? WARNING : undefined),
    /** Nothing counts as archived, so erasures are incomplete and gateways keep their events. */
    progress: () => (isUnconfigured ? 0 : undefined),
  };
}
