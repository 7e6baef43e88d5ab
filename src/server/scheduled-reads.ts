// Passes the expensive reads of the API through one scheduler.
import { type FastifyReply } from 'fastify';
import { nodeClock } from '../base/clock.ts';
import { isBound } from '../http/auth.ts';
import { checkConnected } from '../http/create-server.ts';
import { createReadScheduler, type ReadOptions } from '../node/read/read-scheduler.ts';

/** `read` should include serialization. It is skipped if the client has disconnected. */
export type ScheduleRead = <Result>(
  reply: FastifyReply,
  read: () => Result | Promise<Result>,
  options?: ReadOptions,
) => Promise<Result>;

export function scheduledReads(searchThreads = 1): ScheduleRead {
  const schedule = createReadScheduler(nodeClock, searchThreads);
  return (reply, read, options) => {
    const { credential } = reply.request;
    const owner = isBound(credential) ? `tenant ${credential.tenant ?? ''}` : `key ${credential.name}`;
    const run = () => {
      checkConnected(reply);
      return read();
    };
    return schedule(owner, run, options);
  };
}
