// Logs membership changes. The event is not atomic with the change and never prevents it: operators
// change members precisely when the log may be unable to append.
import { type FastifyRequest } from 'fastify';
import { waitAtMost } from '../../../core/base/clock.ts';
import { reasonOf } from '../../../core/base/errors.ts';
import { type Node } from '../../runtime/node.ts';
import { membershipEvent } from '../../../core/protocol/system-events/activity.ts';
import { randomSeed } from '../../state/request.ts';

/** After this, the append continues in the background. */
const WAIT_MS = 2_000;

/** `leave` is a node's attempt to remove itself, logged while it can still append. */
type Action = 'join' | 'remove' | 'leave' | 'transfer';

/** A change whose request may be repeated needs the same `salt` each time, to be logged once. */
export async function logMembership(
  { reader, writer }: Node,
  { credential: { name: credential }, log }: FastifyRequest,
  action: Action,
  nodeId: string,
  salt = randomSeed(),
): Promise<void> {
  // Forming a cluster leaves version 0 to the first client event.
  if (action === 'join' && reader.version === undefined) return;
  const appended = writer
    .addSystemEvent(membershipEvent, { action, nodeId, salt }, credential)
    .catch((error: unknown) =>
      log.warn({ action, nodeId, credential }, `cannot log the membership change: ${reasonOf(error)}`),
    );
  await waitAtMost(WAIT_MS, appended);
}
