// Passes the expensive reads of the API through one scheduler.
import { type FastifyReply } from 'fastify';
import { nodeClock } from '../base/clock.ts';
import { isBound } from '../http/auth.ts';
import { checkConnected } from '../http/create-server.ts';
import { createReadScheduler } from '../node/read/read-scheduler.ts';

/** `read` should include serialization. It is skipped if the client has disconnected. */
export type ScheduleRead = <Result>(
  reply: FastifyReply,
  read: () => Result | Promise<Result>,
) => Promise<Result>;

export function scheduledReads(): ScheduleRead {
  const schedule = createReadScheduler(nodeClock);
  return (reply, read) => {
    const { credential } = reply.request;
    const owner = isBound(credential) ? `tenant ${credential.tenant ?? ''}` : `key ${credential.name}`;
    return schedule(owner, () => {
      checkConnected(reply);
      return read();
    });
  };
}
